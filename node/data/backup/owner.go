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

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
)

// A backup remote has only one writer. Within a cluster, the Raft log decides which node that is. Between clusters, markers on the remote decide:
// each cluster puts an object named writers/TURN-CLUSTER.RANDOM-EPOCH, and the greatest name wins. A take-over increments TURN. EPOCH lets a cluster
// that was rebuilt on its own machines lock out the voters that it has abandoned.
const (
	writerMarkerPrefix         = "writers/"
	writerMarkerEpochFormat    = "-%020d"
	writerMarkerSequenceDigits = 8
	writeAccessCacheTime       = time.Second
	ownershipCacheTime         = 5 * time.Minute // longer than the interval between two WAL backups
)

var (
	writerMarkerPattern = regexp.MustCompile(`^writers/[0-8]\d{7}-[\w.-]+-\d{20}$`)

	errRemoteTakenOver    = errors.New("another cluster has taken over this backup remote")
	errTakeOverIncomplete = errors.New("this cluster was interrupted while taking over the backup remote, or a clone of this cluster writes to it")
	errClaimEnded         = errors.New("this cluster's permission to write to the backup remote has ended")
	errRemoteEmptied      = fmt.Errorf("%w: the remote no longer contains any data of this cluster", remote.ErrMissing)
)

func writerMarkerName(owner string, epoch uint64) string {
	return writerMarkerPrefix + owner + fmt.Sprintf(writerMarkerEpochFormat, epoch)
}

func putWriterMarker(ctx context.Context, store remote.Store, name string) error {
	return store.Put(ctx, name, []byte(name+"\n"))
}

// lastWriterMarker returns the greatest writer marker, which identifies the remote's current writer, or "" if there is none.
func lastWriterMarker(ctx context.Context, store remote.Store) (string, error) {
	objects, err := store.List(ctx, writerMarkerPrefix)
	for _, o := range slices.Backward(objects) {
		if writerMarkerPattern.MatchString(o.Name) {
			return o.Name, err
		}
	}
	return "", err
}

func writerMarkerClusterTag(c state.Cluster) string { return fmt.Sprintf("-%.8s.", c.ID) }

// nextWriterName returns a new name for this cluster as a remote's writer, whose marker objects sort after the marker last.
func nextWriterName(last string, c state.Cluster) string {
	digits, _, _ := strings.Cut(strings.TrimPrefix(last, writerMarkerPrefix), "-")
	turn, _ := strconv.Atoi(digits) // 0 if the remote has no writer marker yet
	return fmt.Sprintf("%0*d%s%.10s", writerMarkerSequenceDigits, turn+1, writerMarkerClusterTag(c), rand.Text())
}

// checkClusterIsWriter returns nil if this cluster is the remote's writer.
func (w *remoteWorker) checkClusterIsWriter(ctx context.Context, r *Reader) error {
	own := writerMarkerName(w.remote.Owner, w.cluster.Epoch)
	last, err := lastWriterMarker(ctx, r.store)
	switch {
	case err != nil:
		return err
	case last == own:
		w.owned.Store(time.Now().Unix())
		return nil
	case last > own:
		return w.ownershipLostError(last)
	}
	w.cache.invalidate() // this cluster's writer marker is gone, so other objects may have vanished too
	if last == "" {      // silently starting over would hide the loss of backups, or fill an unmounted mount point
		refs, err := r.Backups(ctx)
		if err != nil {
			return err
		}
		if len(refs) == 0 {
			return errRemoteEmptied
		}
	}
	return putWriterMarker(ctx, r.store, own)
}

// checkClusterIsWriterCached is checkClusterIsWriter for use before an upload, where it only avoids useless work, because confirmWriteAccess follows. So it accepts a
// recent result, unless the remote is about to be listed again: an emptied remote would then be claimed anew.
func (w *remoteWorker) checkClusterIsWriterCached(ctx context.Context, r *Reader) error {
	if recent := time.Since(time.Unix(w.owned.Load(), 0)).Abs() < ownershipCacheTime; recent && w.cache.hasListing(ctx) {
		return nil
	}
	return w.checkClusterIsWriter(ctx, r)
}

// ownershipLostError returns errRemoteTakenOver for another cluster's marker, and errTakeOverIncomplete for this cluster's marker that State lacks.
func (w *remoteWorker) ownershipLostError(last string) error {
	if strings.Contains(last, writerMarkerClusterTag(w.cluster)) && strings.HasSuffix(last, fmt.Sprintf(writerMarkerEpochFormat, w.cluster.Epoch)) {
		return errTakeOverIncomplete
	}
	return errRemoteTakenOver
}

// confirmWriteAccess returns nil if a quorum has just confirmed this worker's claim, and the remote's marker still names this cluster.
func (w *remoteWorker) confirmWriteAccess(ctx context.Context, r *Reader) error {
	s, err := w.cfg.Replica.Read(ctx)
	if err != nil || s.Remotes.At(w.remote.Name).Claim != w.claim {
		return errors.Join(errClaimEnded, err)
	}
	return w.checkClusterIsWriter(ctx, r)
}

// fencedStore refuses deletions once this node is no longer the remote's writer. Uploads by a former writer are harmless, so they are not checked.
type fencedStore struct {
	remote.Store
	fence func(context.Context) error

	mu     sync.Mutex // guards passed, the time of the last successful writer check
	passed time.Time
}

func (f *fencedStore) Delete(ctx context.Context, name string) error {
	if err := f.checkStillWriter(ctx); err != nil {
		return err
	}
	return f.Store.Delete(ctx, name)
}

func (f *fencedStore) DeleteBulk(ctx context.Context, names []string) map[string]bool {
	if f.checkStillWriter(ctx) != nil {
		return nil
	}
	return remote.DeleteBulk(ctx, f.Store, names)
}

func (f *fencedStore) checkStillWriter(ctx context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := time.Now().Round(0) // use the wall clock, because the monotonic clock misses a pause of the machine
	if now.Sub(f.passed).Abs() < writeAccessCacheTime {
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
	_, err = store.Get(ctx, writerMarkerName(cfg.Owner, s.Cluster.Epoch), 0, 1)
	return err
}
