package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/backup/remote"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// A remote has one writer. Among the nodes of a cluster the log says which. Among clusters the remote does: each puts a
// marker, writers/TURN-CLUSTER.RANDOM-EPOCH, and the greatest name counts. A take-over begins the next turn. The epoch
// lets a cluster that was rebuilt on its own machines stop the voters that it has given up.
const (
	markerPrefix = "writers/"
	epochFormat  = "-%020d"
	turnDigits   = 8
	fenceLasts   = time.Second
	presumedFor  = 5 * time.Minute // spans the pause between two backups of WAL
)

var (
	markerName = regexp.MustCompile(`^writers/[0-8]\d{7}-[\w.-]+-\d{20}$`)

	errTakenOver  = errors.New("another cluster has taken over this backup remote")
	errHalfTaken  = errors.New("this cluster was interrupted while taking over the backup remote, or a clone of this cluster writes to it")
	errClaimEnded = errors.New("this cluster's permission to write to the backup remote has ended")
	errEmptied    = fmt.Errorf("%w: the remote no longer contains any data of this cluster", remote.ErrMissing)
)

func marker(owner string, epoch uint64) string {
	return markerPrefix + owner + fmt.Sprintf(epochFormat, epoch)
}

func putMarker(ctx context.Context, store remote.Store, name string) error {
	return store.Put(ctx, name, []byte(name+"\n"))
}

// lastMarker returns the marker that counts; "" if there is none.
func lastMarker(ctx context.Context, store remote.Store) (string, error) {
	objects, err := store.List(ctx, markerPrefix)
	for _, o := range slices.Backward(objects) {
		if markerName.MatchString(o.Name) {
			return o.Name, err
		}
	}
	return "", err
}

func clusterTag(c state.Cluster) string { return fmt.Sprintf("-%.8s.", c.ID) }

// nextOwner returns a name whose markers are greater than last.
func nextOwner(last string, c state.Cluster) string {
	digits, _, _ := strings.Cut(strings.TrimPrefix(last, markerPrefix), "-")
	turn, _ := strconv.Atoi(digits) // 0 without a marker
	return fmt.Sprintf("%0*d%s%.10s", turnDigits, turn+1, clusterTag(c), rand.Text())
}

// assertOwner returns nil if this cluster is the remote's writer.
func (w *worker) assertOwner(ctx context.Context, r *Reader) error {
	own := marker(w.remote.Owner, w.cluster.Epoch)
	last, err := lastMarker(ctx, r.store)
	switch {
	case err != nil:
		return err
	case last == own:
		w.owned.Store(time.Now().Unix())
		return nil
	case last > own:
		return w.displacedBy(last)
	}
	w.recalled.forget() // more than the marker may be gone
	if last == "" {     // to begin anew in silence would hide the loss, or fill a mount point
		refs, err := r.Backups(ctx)
		if err != nil {
			return err
		}
		if len(refs) == 0 {
			return errEmptied
		}
	}
	return putMarker(ctx, r.store, own)
}

// presumeOwner is assertOwner before an upload. It only saves useless work, because the fence follows. So a recent answer
// will do, unless the remote is about to be listed: an emptied one would then be claimed anew.
func (w *worker) presumeOwner(ctx context.Context, r *Reader) error {
	if recent := time.Since(time.Unix(w.owned.Load(), 0)).Abs() < presumedFor; recent && w.recalled.hasListing(ctx) {
		return nil
	}
	return w.assertOwner(ctx, r)
}

// displacedBy tells another cluster's marker from one of this cluster that is not in State, or not yet.
func (w *worker) displacedBy(last string) error {
	if strings.Contains(last, clusterTag(w.cluster)) && strings.HasSuffix(last, fmt.Sprintf(epochFormat, w.cluster.Epoch)) {
		return errHalfTaken
	}
	return errTakenOver
}

// fence returns nil if a majority has just confirmed this worker's claim, and the remote this cluster's.
func (w *worker) fence(ctx context.Context, r *Reader) error {
	s, err := w.cfg.Replica.Read(ctx)
	if err != nil || s.Remotes.At(w.remote.Name).Claim != w.claim {
		return errors.Join(errClaimEnded, err)
	}
	return w.assertOwner(ctx, r)
}

// fencedStore deletes nothing for a former writer. What such a one puts does no harm.
type fencedStore struct {
	remote.Store
	fence func(context.Context) error

	mu     sync.Mutex // guards passed
	passed time.Time
}

func (f *fencedStore) Delete(ctx context.Context, name string) error {
	if err := f.pass(ctx); err != nil {
		return err
	}
	return f.Store.Delete(ctx, name)
}

func (f *fencedStore) DeleteBulk(ctx context.Context, names []string) map[string]bool {
	if f.pass(ctx) != nil {
		return nil
	}
	return remote.DeleteBulk(ctx, f.Store, names)
}

func (f *fencedStore) pass(ctx context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := time.Now().Round(0) // the monotonic clock misses a pause of the machine
	if now.Sub(f.passed).Abs() < fenceLasts {
		return nil
	}
	err := f.fence(ctx)
	if err == nil {
		f.passed = now
	}
	return err
}

// SharesDirectory returns nil if a file:// remote is the same directory here as on the node that added it.
func SharesDirectory(ctx context.Context, s *state.State, name string) error {
	cfg := s.Remotes.At(name)
	url, err := remote.ParseURL(cfg.URL)
	if err != nil || url.Scheme != remote.Directory {
		return err
	}
	store, err := remote.Open(ctx, url, remote.Login{}, remote.Options{ReadOnly: true, RetryFor: -1})
	if err != nil {
		return err
	}
	defer store.Close()
	_, err = store.Get(ctx, marker(cfg.Owner, s.Cluster.Epoch), 0, 1)
	return err
}
