package pgserver

import (
	"context"
	"fmt"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/activate/runner"
)

// Create initialises the data directory of a new server. If the cluster expects data here and it is missing, Create fails instead.
func (m *Module) Create(ctx context.Context, in activate.Instance) error {
	if there, err := Layout(in.StateDir).HasData(); err != nil || there {
		return err
	}
	if in.Known {
		return &activate.LostError{Service: in.Service, What: "there is no " + Layout(in.StateDir).Data()}
	}
	s, err := Open(ctx, in)
	if err == nil {
		err = m.Made(in)
	}
	if err == nil {
		err = s.Replace(func(fresh Server) error { return m.initialiseDataDir(ctx, fresh) })
	}
	if err != nil {
		return fmt.Errorf("create the data of %q: %w", in.Service, s.explainDiskFull(err))
	}
	return nil
}

func (m *Module) initialiseDataDir(ctx context.Context, fresh Server) error {
	if fresh.image != nil {
		return m.runEntryPoint(ctx, fresh)
	}
	return fresh.runInitdb(ctx)
}

// runInitdb fills an empty PGDATA. Text sorts by code point, so that indexes are valid with every node's C library.
func (s Server) runInitdb(ctx context.Context) error {
	by := s
	if nobody := runner.Nobody(); nobody != nil && !confine.CanView() { // without a mount namespace, the server's user cannot get the passwd entry that initdb needs
		by.Owner = &statedir.Owner{UID: int(nobody.UID), GID: int(nobody.GID)}
	}
	if err := by.OwnDir(s.Data()); err != nil {
		return err
	}
	err := runner.Run(ctx, by.Command("initdb", "--pgdata="+s.Data(), "--username="+pglocal.Superuser, "--auth=reject", "--encoding=UTF8",
		"--locale=C", "--lc-ctype=C.UTF-8", "--data-checksums", "--no-sync"))
	if err == nil {
		err = s.OwnDir(s.Data())
	}
	if err != nil {
		return err
	}
	return s.NewLineage()
}
