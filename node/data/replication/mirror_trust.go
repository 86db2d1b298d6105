package replication

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/isonomia-mesh/isonomia/activate/mirror/drbd"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// DRBD's bitmap of changed blocks is wrong after a power cut, after a disk fault, and after a provider has reset the disk to a snapshot. So the
// bitmap is trusted only if the disk has stayed attached to the running kernel, or if the Raft log confirms a clean stop.

// forgetPartner makes the next DRBD connection compare all blocks, whether this copy is the primary or the replica.
func (n *mirrorCopyRecord) forgetPartner() {
	n.Partner = ""
	n.Secret, n.FormerSecret = "", cmp.Or(n.Secret, n.FormerSecret)
}

// mayBeNewerThan reports whether the primary that makes an offer has stopped trusting its disk since it was last connected with this copy. Nobody can
// tell whether that primary has only crashed, or was reset to older data.
func (n *mirrorCopyRecord) mayBeNewerThan(offer MirrorOffer) bool {
	return offer.Secret != cmp.Or(n.Secret, n.FormerSecret)
}

// checkCleanStop forces a full resynchronisation unless the copy was stopped cleanly. Call it, holding Exclude, before using a copy that was down.
func (x *mirror) checkCleanStop(ctx context.Context) error {
	status, err := x.disk.Status()
	if err != nil || !status.Exists || status.Claimed {
		return err
	}
	if err := drbd.Check(ctx); err != nil { // claiming the disk needs the DRBD kernel module
		return err
	}
	before, err := x.readCopyRecord()
	if err != nil {
		return err
	}
	isTrusted, err := x.redeemCleanStopToken(ctx, before.Token)
	if err != nil {
		return transientError{fmt.Errorf("check whether the mirror's copy was stopped cleanly: %w", err)}
	}
	err = x.updateCopyRecord(func(n *mirrorCopyRecord) {
		n.Token = ""
		if !isTrusted {
			n.forgetPartner()
		}
	})
	if err != nil {
		return err
	}
	if !isTrusted && before.Partner != "" {
		x.emitEvent(api.EventReplica, x.component, "the mirror's copy on %s is not known to have been stopped cleanly, so both disks are read in full before the mirror can fail over again",
			x.cfg.Cluster.State().NodeName(x.cfg.Node))
	}
	return x.disk.Claim()
}

// redeemCleanStopToken removes a clean-stop token from the Raft log, and reports whether the token was still valid.
func (x *mirror) redeemCleanStopToken(ctx context.Context, token string) (wasValid bool, _ error) {
	if token == "" || x.cfg.Offline() {
		return false, nil
	}
	err := x.propose(ctx, state.StartCopy{Component: x.component, Node: x.cfg.Node, Token: token})
	if refused := new(state.ResultError); errors.As(err, &refused) {
		return false, nil
	}
	return err == nil, err
}

// recordCleanStop records that this copy was shut down cleanly, so that its next start needs no full resynchronisation.
func (x *mirror) recordCleanStop(ctx context.Context) error {
	defer x.Exclude(x.component)()
	s := x.cfg.Cluster.State()
	status := x.diskStatus(x.system)
	n, err := x.readCopyRecord()
	if err != nil || !status.Claimed || status.Up || n.Partner == "" {
		return err
	}
	if err := x.disk.Flush(ctx); err != nil {
		return err
	}
	if err := x.disk.Close(ctx); err != nil { // close the disk, so that the next start checks the clean-stop token even without a reboot
		return err
	}
	stop := state.StopCopy{Component: x.component, Node: x.cfg.Node, Epoch: s.Nodes.At(x.cfg.Node).Epoch, Token: rand.Text()}
	if err := x.updateCopyRecord(func(n *mirrorCopyRecord) { n.Token = stop.Token }); err != nil {
		return err
	}
	if err := x.propose(ctx, stop); err != nil {
		return fmt.Errorf("record the clean stop, without which the next start compares both disks: %w", err)
	}
	return nil
}

// flushReplica asks the replica to flush its disk, so that all writes it has received would survive a power cut.
func (x *mirror) flushReplica(ctx context.Context, node string) error {
	_, err := x.ask(ctx, node, requestTimeout, Question{Kind: askFlush, Component: x.component})
	return err
}
