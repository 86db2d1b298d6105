package content

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Limits for tracking uploads. Clients that exceed these limits are all tracked as one anonymous client.
const (
	maxTrackedUploads   = 1000
	maxClientNameLength = 64
)

// proposedPackagePinDuration is how long a proposed deployment's packages are protected before they are in State. Copying them to a second node renews it.
const proposedPackagePinDuration = 2 * fetchStallTimeout

// uploadTracker records the data that deployments have uploaded but State does not refer to yet, so that CollectNow keeps it. Entries expire after
// Grace, because a client may die, and clients of earlier releases never report that they are done.
type uploadTracker struct {
	mu      sync.Mutex              // guards clients and pinned
	clients map[string]clientUpload // uploads in progress, by the name that each client chose
	pinned  map[string]time.Time    // trees of proposed deployments, and when each was pinned
}

type clientUpload struct {
	began snapshotstore.Moment
	seen  time.Time
}

func newUploadTracker() *uploadTracker {
	return &uploadTracker{clients: map[string]clientUpload{}, pinned: map[string]time.Time{}}
}

// BeginUpload keeps CollectNow from removing anything stored or looked up from now until the same client calls EndUpload. It may be repeated.
func (c *Store) BeginUpload(client string) { c.uploads.begin(client, c.cfg.Objects.Now(), time.Now()) }

// EndUpload ends the protection that BeginUpload gave, because the client has deployed its packages or given up.
func (c *Store) EndUpload(client string) { c.uploads.end(client) }

func (u *uploadTracker) begin(client string, at snapshotstore.Moment, now time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.expireOldEntries(now)
	if len(u.clients) >= maxTrackedUploads || len(client) > maxClientNameLength {
		client = ""
	}
	if before, ok := u.clients[client]; ok {
		at = min(at, before.began)
	}
	u.clients[client] = clientUpload{at, now}
}

func (u *uploadTracker) end(client string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if client != "" { // the anonymous entry is shared by many clients, so it only expires
		delete(u.clients, client)
	}
}

func (u *uploadTracker) pinTrees(trees []string, now time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.expireOldEntries(now)
	for _, tree := range trees {
		u.pinned[tree] = now
	}
}

// unpinCommittedTrees forgets the pinned trees that s refers to, because their deployment is now committed.
func (u *uploadTracker) unpinCommittedTrees(s *state.State) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.pinned) > 0 {
		kept := needed(s)
		maps.DeleteFunc(u.pinned, func(tree string, _ time.Time) bool { return kept[tree] })
		u.expireOldEntries(time.Now())
	}
}

// oldestUploadAndPinnedTrees returns when the oldest running upload began (at most latest), and the pinned trees.
func (u *uploadTracker) oldestUploadAndPinnedTrees(latest snapshotstore.Moment, now time.Time) (snapshotstore.Moment, []string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.expireOldEntries(now)
	for _, c := range u.clients {
		latest = min(latest, c.began)
	}
	return latest, slices.Collect(maps.Keys(u.pinned))
}

func (u *uploadTracker) expireOldEntries(now time.Time) {
	maps.DeleteFunc(u.clients, func(_ string, c clientUpload) bool { return now.Sub(c.seen) >= Grace })
	maps.DeleteFunc(u.pinned, func(_ string, at time.Time) bool { return now.Sub(at) >= proposedPackagePinDuration })
}
