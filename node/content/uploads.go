package content

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Bounds of the table of uploads. Clients beyond them count as one without a name.
const (
	maxUploads    = 1000
	maxUploadName = 64
)

// pinTime covers the way of a proposal into State. The pin is renewed while its packages are copied to a second node.
const pinTime = 2 * holdTimeout

// uploads records what deployments need before State refers to it, so that CollectNow spares it. An entry lasts for
// Grace at most: a client may die, and those of earlier releases never say that they are done.
type uploads struct {
	mu      sync.Mutex           // guards the maps
	clients map[string]upload    // by the name that a client chose
	pinned  map[string]time.Time // trees of a proposal, and when they were asked for
}

type upload struct {
	began snapshotstore.Moment
	seen  time.Time
}

func newUploads() *uploads {
	return &uploads{clients: map[string]upload{}, pinned: map[string]time.Time{}}
}

// BeginUpload keeps CollectNow from removing whatever is stored or looked up from now on, until EndUpload of the same
// client. It may be repeated.
func (c *Store) BeginUpload(client string) { c.uploads.begin(client, c.cfg.Objects.Now(), time.Now()) }

// EndUpload says that a client has deployed its packages, or will not.
func (c *Store) EndUpload(client string) { c.uploads.end(client) }

func (u *uploads) begin(client string, at snapshotstore.Moment, now time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.expire(now)
	if len(u.clients) >= maxUploads || len(client) > maxUploadName {
		client = ""
	}
	if before, ok := u.clients[client]; ok {
		at = min(at, before.began)
	}
	u.clients[client] = upload{at, now}
}

func (u *uploads) end(client string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if client != "" { // which stands for many
		delete(u.clients, client)
	}
}

func (u *uploads) pin(trees []string, now time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.expire(now)
	for _, tree := range trees {
		u.pinned[tree] = now
	}
}

// unpin forgets the trees that s keeps: their proposal is over.
func (u *uploads) unpin(s *state.State) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.pinned) > 0 {
		kept := needed(s)
		maps.DeleteFunc(u.pinned, func(tree string, _ time.Time) bool { return kept[tree] })
		u.expire(time.Now())
	}
}

// underWay returns the beginning of the oldest upload, or latest if that is earlier, and the pinned trees.
func (u *uploads) underWay(latest snapshotstore.Moment, now time.Time) (snapshotstore.Moment, []string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.expire(now)
	for _, c := range u.clients {
		latest = min(latest, c.began)
	}
	return latest, slices.Collect(maps.Keys(u.pinned))
}

func (u *uploads) expire(now time.Time) {
	maps.DeleteFunc(u.clients, func(_ string, c upload) bool { return now.Sub(c.seen) >= Grace })
	maps.DeleteFunc(u.pinned, func(_ string, at time.Time) bool { return now.Sub(at) >= pinTime })
}
