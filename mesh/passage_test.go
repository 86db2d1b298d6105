package mesh

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestPassage(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t)
	ann := c.config(t, "ann").Identity
	start := func(name string) *Mesh {
		cfg := c.config(t, name)
		cfg.Person = func(ed25519.PublicKey) error { return nil }
		return openTest(t, cfg)
	}
	dead, manager, other := start("dead"), start("manager"), start("other")
	var revoked atomic.Bool
	cfg := c.config(t, "worker")
	cfg.Carry = func(pub ed25519.PublicKey) ([]string, error) {
		if revoked.Load() || !pub.Equal(ann.Public()) {
			return nil, errors.New("unknown")
		}
		return []string{dead.ID(), manager.ID()}, nil
	}
	worker := openTest(t, cfg)
	testkit.Check(t, worker.Rejoin(dead.Addr(), manager.Addr(), other.Addr()))
	awaitStatus(t, StatusAlive, worker, dead, manager, other)
	crash(dead)
	echo(t, manager, ProtoPerson)
	anybody := func([]*x509.Certificate) error { return nil }
	through := func(m *Mesh, who *Identity) (*Visit, error) {
		return CallVia(t.Context(), []Endpoint{{Address: m.Addr(), Carried: true}}, who, anybody)
	}

	v, err := through(worker, ann)
	testkit.Check(t, err)
	defer v.Close()
	if !manager.id.Public().Equal(v.Chain[0].PublicKey) {
		t.Error("the handshake was not with the manager")
	}
	conn, err := v.Dial(t.Context())
	testkit.Check(t, err)
	text := strings.Repeat("0123456789", 30_000)
	go func() { _, _ = io.WriteString(conn, text) }()
	want := ann.ID + "\n" + text
	got := make([]byte, len(want))
	if _, err := io.ReadFull(conn, got); err != nil || string(got) != want {
		t.Fatalf("the manager answered %.80q: %v", got, err)
	}

	soon, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if _, err := v.handshake(soon, toShortNodeID(other.ID()).virtualAddr(), alpnPerson, ann, anybody); err == nil {
		t.Error("it carried to a node that is no manager")
	}
	if _, err := through(worker, c.config(t, "bob").Identity); !errors.Is(err, ErrUnknownPerson) {
		t.Errorf("an unknown key: %v", err)
	}
	if _, err := through(other, ann); !errors.Is(err, errNodeDoesNotForward) {
		t.Errorf("a node that knows no passages: %v", err)
	}
	revoked.Store(true)
	worker.Recheck()
	if _, err := conn.Read(got); !errors.Is(err, ErrUnauthorized) {
		t.Errorf("after the revocation: %v", err)
	}
}

func TestPassagesAreBounded(t *testing.T) {
	t.Parallel()
	var all userTunnelSet
	for person := range byte(10) {
		for i := range byte(maxVisits + 1) {
			want := i < maxVisits && person < maxUserTunnels/maxVisits
			if all.add(&userTunnel{name: shortNodeID{person, i}, person: []byte{person}}) != want {
				t.Fatalf("passage %d of person %d: want %v", i, person, want)
			}
		}
	}
}

func FuzzPassageTakesOnlyItsOwn(f *testing.F) {
	own := tunnelCredentials{shortNodeID{1}, macKey{2}}
	authentic := own.wrapPacket(hopFromPerson, shortNodeID{3}, []byte("packet"))
	f.Add(authentic)
	f.Add(own.wrapPacket(hopToPerson, shortNodeID{3}, []byte("packet")))
	f.Add(own.wrapPacket(hopFromPerson, shortNodeID{3}, make([]byte, maxForwardedPacketBytes+1)))
	f.Add(tunnelCredentials{name: own.name}.wrapPacket(hopFromPerson, shortNodeID{3}, []byte("packet")))
	f.Fuzz(func(t *testing.T, b []byte) {
		var all userTunnelSet
		p := &userTunnel{tunnelCredentials: own, queue: make(chan envelope, 1)}
		all.add(p)
		if isEnvelope(b) {
			all.enqueueFromUser(b)
		}
		if taken := len(p.queue) == 1; taken != (string(b) == string(authentic)) {
			t.Errorf("taken: %v", taken)
		}
	})
}
