package keeper

import (
	"errors"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

const politeScript = `trap 'exit 7' TERM; echo $$ > "$0"; while :; do sleep 0.1; done`

// polite starts a leased program that exits with 7 at its stop signal.
func (b *bench) polite(id string) Spec {
	s := b.leased(id, politeScript)
	s.Argv = append(s.Argv, id+".pid")
	b.start(s)
	b.pidFrom(id + ".pid")
	return s
}

func (b *bench) extend(all Extensions) {
	b.Helper()
	if until, err := b.Extend(b.Context(), all); err != nil || until == 0 {
		b.Fatal(until, err)
	}
}

// lapse ends the lease as if that had been a while ago, and the keeper had not run since.
func (b *bench) lapse(ago time.Duration) {
	b.Helper()
	testkit.Check(b, b.CutLease(b.Context(), short(-ago)))
}

func TestExtensionsOutlastTheLease(t *testing.T) {
	inEachMode(t, func(b *bench) {
		b.renew(short(time.Minute))
		b.polite("plain")
		longer, free := b.polite("longer"), b.polite("free")
		b.extend(Extensions{longer.leaseExtensionKey(): {Stop: 3 * time.Second, Kill: time.Minute}, free.leaseExtensionKey(): {Unlimited: true}})
		b.lapse(time.Second)
		if plain, longer := b.exited("plain").Exit, b.exited("longer").Exit; !plain.Unleased || longer.Code != 7 || !longer.Unleased {
			b.Errorf("without an extension: %+v; with one: %+v", plain, longer)
		}
		if st := b.start(free); st.State != Running {
			b.Errorf("with an unlimited extension: %+v", st)
		}
		b.extend(Extensions{free.leaseExtensionKey(): {Unlimited: true, Revoked: true}})
		if e := b.exited("free").Exit; e.Code != 7 {
			b.Errorf("revoked: %+v", e)
		}
		free.ID = "again"
		if _, err := b.Start(b.Context(), free); !errors.Is(err, ErrNoLease) {
			b.Errorf("a revoked service starts: %v", err)
		}
	})
}

func TestFrozenAfterAPause(t *testing.T) {
	inEachMode(t, func(b *bench) {
		b.renew(short(time.Minute))
		kept, taken := b.polite("kept"), b.polite("taken")
		b.extend(Extensions{kept.leaseExtensionKey(): {}, taken.leaseExtensionKey(): {}})
		b.lapse(2 * time.Second)
		b.extend(Extensions{kept.leaseExtensionKey(): {}, taken.leaseExtensionKey(): {Revoked: true}})
		if e := b.exited("taken").Exit; !e.Unleased {
			b.Errorf("taken over: %+v", e)
		}
		b.renew(short(time.Minute))
		testkit.Check(b, b.Stop(b.Context(), "kept", time.Minute))
		if e := b.exited("kept").Exit; e.Code != 7 || e.Unleased {
			b.Errorf("not taken over: %+v", e)
		}
	})
}
