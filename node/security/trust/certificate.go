package trust

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/certs"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Renew replaces this node's certificate when that is due, or the cluster has a new CA, until ctx ends.
func (u *Upkeep) Renew(ctx context.Context) error {
	changed, stop := u.cfg.Replica.Watch()
	defer stop()
	pauses := wait.Backoff{First: renewSoon, Most: renewLate}
	for ctx.Err() == nil {
		f, now := u.cfg.Cluster.Get(), time.Now()
		due, err := renewalDue(f.Leaf, now)
		ca := u.cfg.Replica.State().Cluster.CA
		if err == nil && now.Before(due) && (len(ca) == 0 || bytes.Equal(ca, f.CA)) && u.rightRole(f.Leaf) {
			wait.For(ctx, renewRest)
			wait.Until(ctx, now.Add(min(due.Sub(now), renewLook)), changed)
			continue
		}
		if err := u.renew(ctx); err != nil && ctx.Err() == nil {
			u.cfg.Log.Warn("could not renew this node's certificate, and will try again", "err", err)
			wait.For(ctx, pauses.Next())
			continue
		}
		pauses.Reset()
	}
	return nil
}

// rightRole reports whether this node's certificate has the role that State records. Certificates of earlier releases
// have no role.
func (u *Upkeep) rightRole(leaf []byte) bool {
	s := u.cfg.Replica.State()
	n, member := s.Nodes.Get(u.cfg.Identity.ID)
	cert, err := x509.ParseCertificate(leaf)
	return err != nil || !member || !s.HasRoles() || mesh.IsManager(cert) == n.Server
}

const (
	renewRest = 100 * time.Millisecond // between two looks while State changes: each parses the certificate
	renewSoon = time.Second            // after the first failure: a node that starts knows no leader yet
	renewLate = 30 * time.Second       // at the most
	renewLook = time.Minute            // timers notice neither a suspended machine nor a clock that is set
)

func (u *Upkeep) renew(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	leaf, err := u.Sign(ctx, u.cfg.Identity.Public())
	if err != nil {
		return err
	}
	if err := u.cfg.Cluster.certified(leaf, u.cfg.Replica.State().Cluster.CA); err != nil {
		return err
	}
	now := time.Now()
	due, err := renewalDue(leaf, now)
	if err == nil && !now.Before(due) { // or Renew would ask again without a pause
		return errors.New("half of the new certificate's lifetime has already passed: compare this node's clock with the leader's")
	}
	return err
}

// renewalDue is when a certificate is to be renewed: at half of its life, or now if that has not begun.
func renewalDue(der []byte, now time.Time) (time.Time, error) {
	c, err := x509.ParseCertificate(der)
	if err != nil {
		return time.Time{}, fmt.Errorf("read the certificate: %w", err)
	}
	if certs.ClockWasAhead(c.NotBefore, now) {
		return now, nil
	}
	return c.NotBefore.Add(c.NotAfter.Sub(c.NotBefore) / 2), nil
}

// Pins looks up the keys of members in State, and in the journal until State is as new. After a start a raft server has
// only the State of its last checkpoint until there is a leader. But there is no leader before the servers accept each
// other, and their certificates may all have expired. So the journal's keys count too.
type Pins struct {
	state   atomic.Pointer[func() *state.State] // of raft; nil = it is not open yet
	journal atomic.Pointer[state.State]         // nil = State is as new, or there is none
}

// LoadPins reads the journal. Without a readable one, members are still known by their certificates.
func LoadPins(journal func() (*state.State, error), log *slog.Logger) *Pins {
	p := &Pins{}
	j, err := journal()
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			log.Warn("cannot read the other nodes' keys from the saved cluster state, so nodes are identified by their certificates for now", "err", err)
		}
		return p
	}
	p.journal.Store(j)
	return p
}

// Follow makes Look consult State from now on.
func (p *Pins) Follow(s func() *state.State) { p.state.Store(&s) }

// Known is what this node knows of another one. The zero value is a stranger.
type Known struct {
	Key     []byte
	Manager bool
	Removed bool
}

func known(s *state.State, id string) Known {
	n := s.Nodes.At(id)
	return Known{n.Key, n.Server, s.Removed.Has(id)}
}

// Look returns what is known of a node.
func (p *Pins) Look(id string) Known { return known(p.newest(), id) }

// newest returns State, or the journal's while that is newer.
func (p *Pins) newest() *state.State {
	s := &state.State{}
	if now := p.state.Load(); now != nil {
		s = (*now)()
	}
	if j := p.journal.Load(); j != nil {
		if j.Newer(s) {
			return j
		}
		p.journal.Store(nil)
	}
	return s
}
