package replication

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/mirror/blocksum"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	comparePoll = 5 * time.Second
	// compareRate is the most bytes of data that a node's comparisons read in a second, together.
	compareRate = 32 << 20
	// sumTimeout is for reading one part on a slow disk.
	sumTimeout = time.Minute
	// comparePatience is how long a comparison may fail at the same place before its owner is told.
	comparePatience = 5 * time.Minute
)

var errApart = errors.New("the two copies of the mirrored disk are not in sync")

// comparer remembers where a comparison goes on after an interruption.
type comparer struct {
	*mirror
	secret  string    // of the pair that is being compared
	after   time.Time // the end of the comparison before this one
	done    int64
	failing time.Time // since when the next part cannot be compared
}

// keepComparing compares the copies whenever that is due. The replica stays in sync meanwhile, and can be promoted.
func (x *mirror) keepComparing(ctx context.Context) {
	for c := (comparer{mirror: x}); ctx.Err() == nil; {
		if !c.step(ctx) {
			wait.For(ctx, comparePoll)
		}
	}
}

// step compares the next part, or reports the result. It returns whether another step can follow at once.
func (c *comparer) step(ctx context.Context) bool {
	s := c.cfg.Cluster.State()
	replica, due := reconcile.DueComparison(s, c.component, c.cfg.Node, time.Now())
	if !due || !c.serves.Load() {
		c.comparison.Store(nil)
		c.failing = time.Time{}
		return false
	}
	size := c.statusOf(c.system).Size
	n, err := c.readNotes()
	if err != nil || size == 0 { // the guard reports that
		return false
	}
	if last := s.Replication.At(c.component).Compared; n.Secret != c.secret || !last.Equal(c.after) {
		*c = comparer{mirror: c.mirror, secret: n.Secret, after: last}
	}
	part := blocksum.Part{Offset: c.done, Length: min(blocksum.PartSize, size-c.done)}
	differing, err := blocksum.Differences(ctx, func(ctx context.Context) (own, peer blocksum.Sums, _ error) { return c.lookAt(ctx, replica, part) })
	switch {
	case err == nil && differing == 0 && part.Length > 0:
		c.done += part.Length
	case err == nil:
		err = c.report(ctx, replica, differing, part)
	}
	c.publish(err)
	return err == nil
}

// lookAt is a blocksum.Look. It takes at most half of the disks' time, and less if they are faster than compareRate.
func (c *comparer) lookAt(ctx context.Context, replica state.Replica, part blocksum.Part) (own, peer blocksum.Sums, err error) {
	if !c.isInSync(replica) {
		return nil, nil, errApart
	}
	if part.Length <= 0 {
		return nil, nil, nil
	}
	c.comparing.Lock()
	defer c.comparing.Unlock()
	began := time.Now()
	reading, cancel := context.WithTimeout(ctx, sumTimeout)
	defer cancel()
	if own, err = c.disk.Sums(reading, part); err != nil {
		return nil, nil, fmt.Errorf("read the primary's disk: %w", err)
	}
	a, err := c.ask(ctx, replica.Node, sumTimeout, Question{Kind: askSums, Component: c.component, Part: part, Digest: digestOf(own)})
	if err != nil {
		return nil, nil, fmt.Errorf("read the replica's disk: %w", err)
	}
	if !c.isInSync(replica) {
		return nil, nil, errApart
	}
	wait.For(ctx, max(time.Since(began), time.Duration(own.DataBytes())*time.Second/compareRate))
	if a.SameSums {
		return own, own, nil
	}
	return own, a.Sums, nil
}

func (c *comparer) isInSync(replica state.Replica) bool {
	now, _ := c.cfg.Cluster.State().Replication.At(c.component).Replica(replica.Node)
	status := c.statusOf(c.system)
	return now.Revision == replica.Revision && status.Mounted && linkOf(status) == reconcile.LinkInSync
}

// report ends a comparison. It ends at the first part that differs, because the repair goes through the whole disk.
func (c *comparer) report(ctx context.Context, replica state.Replica, differing int, part blocksum.Part) error {
	result := state.ReportComparison{Component: c.component, Node: c.cfg.Node, Replica: replica.Node, Base: replica.Revision, At: time.Now().UTC(), Differs: differing > 0}
	if err := c.propose(ctx, result); err != nil {
		return fmt.Errorf("record the result: %w", err)
	}
	s := c.cfg.Cluster.State()
	if result.Differs {
		c.emit(api.EventReplica, c.component, "the mirror's copies on %s and %s differ, first in the %d KiB after byte %d: the data on %[2]s is saved as stray snapshots, and then overwritten",
			s.NodeName(c.cfg.Node), s.NodeName(replica.Node), differing*blocksum.BlockSize>>10, part.Offset)
	} else {
		c.emit(api.EventReplica, c.component, "the mirror's copies on %s and %s were compared, and are equal", s.NodeName(c.cfg.Node), s.NodeName(replica.Node))
	}
	return nil
}

func (c *comparer) publish(err error) {
	now := health.Comparison{Done: c.done}
	switch {
	case err == nil || errors.Is(err, errApart):
		c.failing = time.Time{}
	case c.failing.IsZero():
		c.failing = time.Now()
	case time.Since(c.failing) > comparePatience:
		now.Failure = fmt.Sprintf("%.300v", err)
	}
	c.comparison.Store(&now)
}

// digestOf spares the network the checksums of a part that is equal.
func digestOf(sums blocksum.Sums) []byte {
	digest := sha256.Sum256(sums)
	return digest[:]
}

// answerSums is the replica's side of lookAt.
func (x *mirror) answerSums(ctx context.Context, q Question) (Answer, error) {
	sums, err := x.disk.Sums(ctx, q.Part)
	if err != nil {
		return Answer{}, err
	}
	if bytes.Equal(digestOf(sums), q.Digest) {
		return Answer{SameSums: true}, nil
	}
	return Answer{Sums: sums}, nil
}
