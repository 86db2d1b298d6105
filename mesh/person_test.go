package mesh

import (
	"crypto/ed25519"
	"crypto/x509"
	"errors"
	"io"
	"sync/atomic"
	"testing"
)

func TestAStartingMemberRefusesNobodyForGood(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t)
	ann, cfg := c.config(t, "ann").Identity, c.config(t, "manager")
	var answers atomic.Pointer[[]error] // of Config.Person, one after the other; the last one stays
	cfg.Person = func(ed25519.PublicKey) error {
		left := *answers.Load()
		if len(left) > 1 {
			answers.Store(new(left[1:]))
		}
		return left[0]
	}
	manager := openTest(t, cfg)
	echo(t, manager, ProtoPerson)
	visit := func() error {
		v, err := CallVia(t.Context(), []Endpoint{{Address: manager.Addr()}}, ann, func([]*x509.Certificate) error { return nil })
		if err != nil {
			return err
		}
		defer v.Close()
		conn, err := v.Dial(t.Context())
		if err == nil {
			_, err = io.WriteString(conn, "hello")
		}
		if err == nil {
			_, err = io.ReadFull(conn, make([]byte, len(ann.ID)))
		}
		return err
	}
	answers.Store(&[]error{ErrBusy})
	if err := visit(); err == nil || errors.Is(err, ErrUnauthorized) {
		t.Errorf("while it starts: %v", err)
	}
	answers.Store(&[]error{ErrBusy, errors.New("unknown")})
	if err := visit(); err == nil {
		t.Error("a stranger who came just before the end of the start was let in")
	}
	answers.Store(&[]error{nil})
	if err := visit(); err != nil {
		t.Errorf("afterwards: %v", err)
	}
}
