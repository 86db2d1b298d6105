package pgserver

import (
	"context"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
)

// Start runs the server as the primary, and waits until it answers. It commits nothing, so it does not wait for replicas.
func (m *Module) Start(ctx context.Context, in activate.Instance) error {
	if err := m.stopOtherInstances(ctx, in); err != nil {
		return err
	}
	if err := m.Create(ctx, in); err != nil {
		return err
	}
	s, err := Open(ctx, in)
	if err != nil {
		return err
	}
	if err := s.MakeDirs(); err != nil {
		return s.explainDiskFull(err)
	}
	if err := m.Activate(in); err != nil {
		return s.explainDiskFull(err)
	}
	if err := m.beginPromotion(ctx, s); err != nil {
		return s.explainDiskFull(err)
	}
	if err := s.upgradeMajorVersion(ctx); err != nil {
		return s.explainDiskFull(err)
	}
	return s.explainDiskFull(m.startPrimary(ctx, s))
}

func (m *Module) startPrimary(ctx context.Context, s Server) error {
	resumed := s.Runs()
	if _, err := s.WriteCommitRule(s.In.Commits); err != nil {
		return err
	}
	role, err := s.Role()
	if err != nil {
		return err
	}
	if role == engine.Promoting {
		return m.finishPromotion(ctx, s)
	}
	if err := s.Launch(ctx, m.run, nil); err != nil {
		return err
	}
	if resumed { // reload, because a server that was already running may have outdated synchronous replication settings
		return s.AwaitReady(ctx, m.run, s.Reload)
	}
	return s.AwaitReady(ctx, m.run, s.Ping)
}

func (m *Module) stopOtherInstances(ctx context.Context, in activate.Instance) error {
	all, err := m.Activated()
	for _, other := range all {
		if err == nil && other.StateDir == in.StateDir && other.ID != in.ID {
			other.Spec.Grace = in.Spec.Grace
			err = m.run.Stop(ctx, other)
		}
	}
	return err
}

// Stop performs PostgreSQL's fast shutdown, which ends all sessions and writes a checkpoint.
func (m *Module) Stop(ctx context.Context, in activate.Instance) error {
	if err := m.run.Stop(ctx, in); err != nil {
		return err
	}
	if err := m.setups.Stop(ctx, in); err != nil {
		return err
	}
	if own, err := m.Owns(in); err != nil || !own {
		return err
	}
	return m.Deactivate(in)
}
