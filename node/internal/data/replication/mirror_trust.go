package replication

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/isonomia-mesh/isonomia/internal/mirror/drbd"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// DRBD's record of what has changed is wrong after a power cut, after a fault of the disk, and on a disk that a provider has put
// back to a snapshot. So a copy is trusted only if this kernel has had it all the time, or if the log confirms its clean stop.

// forgetPartner makes the next connection compare all blocks, in either role.
func (n *notes) forgetPartner() {
	n.Partner = ""
	n.Secret = ""
}

// settleTrust must precede the first use of a copy after a boot, a fault or a clean stop. The caller holds Exclude.
func (x *mirror) settleTrust(ctx context.Context) error {
	status, err := x.disk.Status()
	if err != nil || !status.Exists || status.Claimed {
		return err
	}
	if err := drbd.Check(ctx); err != nil { // a claim needs the module
		return err
	}
	before, err := x.readNotes()
	if err != nil {
		return err
	}
	isTrusted, err := x.withdraw(ctx, before.Token)
	if err != nil {
		return transient{fmt.Errorf("check whether the mirror's copy was stopped cleanly: %w", err)}
	}
	err = x.note(func(n *notes) {
		n.Token = ""
		if !isTrusted {
			n.forgetPartner()
		}
	})
	if err != nil {
		return err
	}
	if !isTrusted && before.Partner != "" {
		x.emit(api.EventReplica, x.component, "the mirror's copy on %s is not known to have been stopped cleanly, so both disks are read in full before the mirror can fail over again",
			x.cfg.Cluster.State().NodeName(x.cfg.Node))
	}
	return x.disk.Claim()
}

// withdraw uses up the token of a clean stop, and reports whether the log still had it.
func (x *mirror) withdraw(ctx context.Context, token string) (wasValid bool, _ error) {
	if token == "" || x.cfg.Offline() {
		return false, nil
	}
	err := x.propose(ctx, state.StartCopy{Component: x.component, Node: x.cfg.Node, Token: token})
	if refused := new(state.ResultError); errors.As(err, &refused) {
		return false, nil
	}
	return err == nil, err
}

// recordCleanStop lets a copy that is down be trusted at its next start.
func (x *mirror) recordCleanStop(ctx context.Context) error {
	defer x.Exclude(x.component)()
	s := x.cfg.Cluster.State()
	status := x.statusOf(x.system)
	n, err := x.readNotes()
	if err != nil || !status.Claimed || status.Up || n.Partner == "" || s.Version < state.ComparisonVersion {
		return err
	}
	if err := x.disk.Flush(ctx); err != nil {
		return err
	}
	if err := x.disk.Close(ctx); err != nil { // if the machine stays up after all, the next start must withdraw the token too
		return err
	}
	stop := state.StopCopy{Component: x.component, Node: x.cfg.Node, Epoch: s.Nodes.At(x.cfg.Node).Epoch, Token: rand.Text()}
	if err := x.note(func(n *notes) { n.Token = stop.Token }); err != nil {
		return err
	}
	if err := x.propose(ctx, stop); err != nil {
		return fmt.Errorf("record the clean stop, without which the next start compares both disks: %w", err)
	}
	return nil
}

// flushReplica returns when all that a replica has got would survive its power cut.
func (x *mirror) flushReplica(ctx context.Context, node string) error {
	_, err := x.ask(ctx, node, requestTimeout, Question{Kind: askFlush, Component: x.component})
	if isOlderRelease := x.cfg.Cluster.State().Nodes.At(node).StateMax < state.ComparisonVersion; isOlderRelease {
		return nil // the comparison after the upgrade checks its copy
	}
	return err
}
