package routing

import (
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// SyncTarget returns the routing target of the process that flushes a system's mirrored disk. It has no route, so only proxies can reach it.
func SyncTarget(system string) Target {
	return Target{System: system, Service: state.MirrorService, Port: ":sync"}
}

// Write describes an HTTP request that may have written to a system's mirrored disk.
type Write struct {
	System string
	Sent   time.Time // no instance received the request before this time
	Node   string    // the node that was the mirrored disk's primary when the request was sent; empty if none
}

// Mirrors is the interface through which the ingress waits for mirrored disks.
type Mirrors interface {
	// Mirror reports whether a system's data is on a mirrored disk, and which node has that disk (see Table.Mirrors).
	Mirror(system string) (node string, mirrored bool)
	// AwaitSync returns nil once everything that the request has written so far is synced to the mirrored disk.
	AwaitSync(ctx context.Context, w Write) error
	// LastHeld returns when the mirrored disk last blocked writes. The time is long ago if it never has, or if its node does not answer.
	LastHeld(ctx context.Context, system string) time.Time
}

func (b *routingTableBuilder) addMirroredDiskLocations() {
	for system := range b.s.Systems.All() {
		key := state.MirrorKey(system)
		held, exists := b.s.Custody.Get(key)
		if !exists {
			continue
		}
		if _, follows := b.s.Replication.At(key).Replica(b.local.Node); follows || held.Node == b.local.Node {
			b.table.HasMirror = true
		}
		if !isMirroredDiskInUse(b.s, system) {
			continue
		}
		if b.table.Mirrors == nil {
			b.table.Mirrors = map[string]string{}
		}
		b.table.Mirrors[system] = held.Node
	}
}

// isMirroredDiskInUse reports whether the mirrored disk holds the data of a service that still has instances.
func isMirroredDiskInUse(s *state.State, system string) bool {
	for _, component := range s.Carried(state.MirrorKey(system)) {
		if _, service, _ := state.SplitCustodyKey(component); len(s.ServiceInstances(system, service)) > 0 {
			return true
		}
	}
	return false
}

// IsEmpty reports whether the node needs no proxy: it has no routes and takes part in no mirrored disk.
func (t Table) IsEmpty() bool { return len(t.Routes) == 0 && !t.HasMirror }
