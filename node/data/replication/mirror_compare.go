package replication

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/mirror/blocksum"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	comparePollInterval = 5 * time.Second
	// compareBytesPerSecond limits the combined read rate of all mirror comparisons on a node.
	compareBytesPerSecond = 32 << 20
	// checksumTimeout is the time allowed for reading and checksumming one part of the mirror on a slow disk.
	checksumTimeout = time.Minute
	// compareFailureReportDelay is how long a comparison may keep failing at the same offset before the failure is reported to the user.
	compareFailureReportDelay = 5 * time.Minute
)

var errCopiesNotInSync = errors.New("the two copies of the mirrored disk are not in sync")

// mirrorComparer compares the two copies of a mirror part by part. It remembers its offset, so that it can resume after an interruption.
type mirrorComparer struct {
	*mirror
	secret       string    // the DRBD secret, which identifies the pair of mirror copies being compared
	after        time.Time // when the previous comparison ended
	done         int64
	failingSince time.Time // since when comparing the next part has been failing
}

// runComparisons compares the mirror's two copies whenever that is due. Meanwhile the replica stays in sync and can be promoted.
func (x *mirror) runComparisons(ctx context.Context) {
	for c := (mirrorComparer{mirror: x}); ctx.Err() == nil; {
		if !c.compareNextPart(ctx) {
			wait.For(ctx, comparePollInterval)
		}
	}
}

// compareNextPart compares the next part of the disk, or reports the final result. It returns true if it can be called again without a pause.
func (c *mirrorComparer) compareNextPart(ctx context.Context) bool {
	s := c.cfg.Cluster.State()
	replica, due := reconcile.DueComparison(s, c.component, c.cfg.Node, time.Now())
	if !due || !c.usable.Load() {
		c.comparison.Store(nil)
		c.failingSince = time.Time{}
		return false
	}
	size := c.diskStatus(c.system).Size
	n, err := c.readCopyRecord()
	if err != nil || size == 0 { // runWriteGuard meets the same error, and logs it
		return false
	}
	if last := s.Replication.At(c.component).Compared; n.Secret != c.secret || !last.Equal(c.after) {
		*c = mirrorComparer{mirror: c.mirror, secret: n.Secret, after: last}
	}
	part := blocksum.Part{Offset: c.done, Length: min(blocksum.PartSize, size-c.done)}
	differing, err := blocksum.Differences(ctx, func(ctx context.Context) (own, peer blocksum.Sums, _ error) {
		return c.checksumBothCopies(ctx, replica, part)
	})
	switch {
	case err == nil && differing == 0 && part.Length > 0:
		c.done += part.Length
	case err == nil:
		err = c.reportResult(ctx, replica, differing, part)
	}
	c.publishProgress(err)
	return err == nil
}

// checksumBothCopies implements blocksum.Look. It then sleeps, to use at most half of the disks' time and stay below compareBytesPerSecond.
func (c *mirrorComparer) checksumBothCopies(ctx context.Context, replica state.Replica, part blocksum.Part) (own, peer blocksum.Sums, err error) {
	if !c.isInSync(replica) {
		return nil, nil, errCopiesNotInSync
	}
	if part.Length <= 0 {
		return nil, nil, nil
	}
	c.comparing.Lock()
	defer c.comparing.Unlock()
	began := time.Now()
	reading, cancel := context.WithTimeout(ctx, checksumTimeout)
	defer cancel()
	if own, err = c.disk.Sums(reading, part); err != nil {
		return nil, nil, fmt.Errorf("read the primary's disk: %w", err)
	}
	a, err := c.ask(ctx, replica.Node, checksumTimeout, Question{Kind: askChecksums, Component: c.component, Part: part, Digest: digestOfChecksums(own)})
	if err != nil {
		return nil, nil, fmt.Errorf("read the replica's disk: %w", err)
	}
	if !c.isInSync(replica) {
		return nil, nil, errCopiesNotInSync
	}
	wait.For(ctx, max(time.Since(began), time.Duration(own.DataBytes())*time.Second/compareBytesPerSecond))
	if a.SameSums {
		return own, own, nil
	}
	return own, a.Sums, nil
}

func (c *mirrorComparer) isInSync(replica state.Replica) bool {
	now, _ := c.cfg.Cluster.State().Replication.At(c.component).Replica(replica.Node)
	status := c.diskStatus(c.system)
	return now.Revision == replica.Revision && status.Mounted && linkStateOf(status) == reconcile.LinkInSync
}

// reportResult records the result of a comparison. A comparison stops at the first difference, because the repair covers the whole disk anyway.
func (c *mirrorComparer) reportResult(ctx context.Context, replica state.Replica, differing int, part blocksum.Part) error {
	result := state.ReportComparison{Component: c.component, Node: c.cfg.Node, Replica: replica.Node, Base: replica.Revision, At: time.Now().UTC(), Differs: differing > 0}
	if err := c.propose(ctx, result); err != nil {
		return fmt.Errorf("record the result: %w", err)
	}
	s := c.cfg.Cluster.State()
	if result.Differs {
		c.emitEvent(api.EventReplica, c.component, "the mirror's copies on %s and %s differ, first in the %d KiB after byte %d: the data on %[2]s is saved as stray snapshots, and then overwritten",
			s.NodeName(c.cfg.Node), s.NodeName(replica.Node), differing*blocksum.BlockSize>>10, part.Offset)
	} else {
		c.emitEvent(api.EventReplica, c.component, "the mirror's copies on %s and %s were compared, and are equal", s.NodeName(c.cfg.Node), s.NodeName(replica.Node))
	}
	return nil
}

func (c *mirrorComparer) publishProgress(err error) {
	now := health.Comparison{Done: c.done}
	switch {
	case err == nil || errors.Is(err, errCopiesNotInSync):
		c.failingSince = time.Time{}
	case c.failingSince.IsZero():
		c.failingSince = time.Now()
	case time.Since(c.failingSince) > compareFailureReportDelay:
		now.Failure = fmt.Sprintf("%.300v", err)
	}
	c.comparison.Store(&now)
}

// digestOfChecksums hashes a part's block checksums, so that they need to cross the network only if the digests differ.
func digestOfChecksums(sums blocksum.Sums) []byte {
	digest := sha256.Sum256(sums)
	return digest[:]
}

// handleChecksumRequest computes the replica's checksums for a comparison, and omits them if they match the primary's digest.
func (x *mirror) handleChecksumRequest(ctx context.Context, q Question) (Answer, error) {
	sums, err := x.disk.Sums(ctx, q.Part)
	if err != nil {
		return Answer{}, err
	}
	if bytes.Equal(digestOfChecksums(sums), q.Digest) {
		return Answer{SameSums: true}, nil
	}
	return Answer{Sums: sums}, nil
}
