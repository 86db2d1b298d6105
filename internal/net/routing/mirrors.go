package routing

import (
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// SyncTarget leads to the syncer of a system's mirror. It has no route, so only proxies reach it.
func SyncTarget(system string) Target {
	return Target{System: system, Service: state.MirrorService, Port: ":sync"}
}

// Write is a request that may have written to the mirror of a system.
type Write struct {
	System string
	Sent   time.Time // no instance had it earlier
	Node   string    // that had the mirror then; "" = none
}

// Mirrors is what the ingress needs of the proxy for mirrored systems.
type Mirrors interface {
	// Mirror looks a system up in Table.Mirrors.
	Mirror(system string) (node string, mirrored bool)
	// AwaitSync returns nil once all that the request has written so far is synced.
	AwaitSync(ctx context.Context, w Write) error
	// LastHeld returns when the mirror last held writes; long ago if it has not, or does not answer.
	LastHeld(ctx context.Context, system string) time.Time
}

func (b *builder) addMirrors() {
	for system := range b.s.Systems.All() {
		key := state.MirrorKey(system)
		held, exists := b.s.Custody.Get(key)
		if !exists {
			continue
		}
		if _, follows := b.s.Replication.At(key).Replica(b.local.Node); follows || held.Node == b.local.Node {
			b.table.HasMirror = true
		}
		if !mirrorInUse(b.s, system) {
			continue
		}
		if b.table.Mirrors == nil {
			b.table.Mirrors = map[string]string{}
		}
		b.table.Mirrors[system] = held.Node
	}
}

// mirrorInUse is false until a state has arrived on the disk, and for a disk that only keeps the data of removed services.
func mirrorInUse(s *state.State, system string) bool {
	for _, component := range s.Carried(state.MirrorKey(system)) {
		if _, service, _ := state.SplitCustodyKey(component); len(s.ServiceInstances(system, service)) > 0 {
			return true
		}
	}
	return false
}

// IsEmpty reports whether the table gives a proxy nothing to do.
func (t Table) IsEmpty() bool { return len(t.Routes) == 0 && !t.HasMirror }
