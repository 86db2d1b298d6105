package backup

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote/remotetest"
)

func siteWithBucket(t *testing.T) (*site, *remotetest.Proxy) {
	t.Parallel()
	s, bucket := newSite(t, ""), remotetest.NewProxy(t, remotetest.MemoryS3(t))
	login, err := json.Marshal(bucket.Login)
	must(t, err)
	s.snapshot("a")
	s.snapshot("b")
	_, err = s.Add(t.Context(), api.RemoteRequest{Name: "far", URL: bucket.URL.String(), Login: login})
	must(t, err)
	s.do(state.TaskBackup, "")
	return s, bucket
}

func TestBackupDoesNotListTheBucket(t *testing.T) {
	s, bucket := siteWithBucket(t)
	var requests, listings atomic.Int64
	before := s.far().Traffic
	bucket.Set(func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		if requests.Add(1); r.URL.Query().Has("prefix") && !strings.HasSuffix(r.URL.Query().Get("prefix"), writerMarkerPrefix) {
			listings.Add(1)
		}
		server.ServeHTTP(w, r)
	})
	for range 10 {
		s.snapshot("a")
		s.do(state.TaskBackup, "")
	}
	if now := s.far().Traffic; listings.Load() > 0 || now.Month == before.Month && now.Requests-before.Requests != requests.Load() {
		t.Errorf("%d listings among %d requests; the count went from %+v to %+v", listings.Load(), requests.Load(), before, now)
	}
	if s.do(state.TaskReadData, ""); listings.Load() == 0 {
		t.Error("a check believes what the writer remembers")
	}
}

func TestCheckReadsTheLifecycleRules(t *testing.T) {
	s, bucket := siteWithBucket(t)
	bucket.Set(remotetest.Answer(http.StatusOK, "<LifecycleConfiguration><Rule><ID>tidy</ID><Status>Enabled</Status>"+
		"<Expiration><Days>9</Days></Expiration></Rule></LifecycleConfiguration>").On(http.MethodGet, "lifecycle"))
	s.do(state.TaskCheck, `lifecycle rule "tidy"`)
	bucket.Set(nil)
	s.do(state.TaskCheck, "")
}

// overtaken has something happen after each listing has been made, and before it arrives.
type overtaken struct {
	remote.Store
	meanwhile func()
}

func (o overtaken) List(ctx context.Context, prefix string) ([]remote.Object, error) {
	defer o.meanwhile()
	return o.Store.List(ctx, prefix)
}

func TestRecalledListingHasWhatOvertookIt(t *testing.T) {
	t.Parallel()
	var s cachingStore
	ctx, listings := withRemoteCaching(t.Context()), 0
	s.Store = overtaken{remotetest.Directory(t).Open(t, remote.Options{}), func() {
		listings++
		must(t, s.Put(ctx, "marks/new", []byte("x")))
		must(t, s.Delete(ctx, "packs/old"))
	}}
	must(t, s.Put(ctx, "packs/old", []byte("x")))
	_, err := s.List(ctx, "")
	must(t, err)
	if all, _ := s.List(ctx, ""); len(all) != 1 || all[0].Name != "marks/new" || listings != 1 {
		t.Errorf("%v, after %d listings", all, listings)
	}
	_, _ = s.Get(ctx, "packs/lost", 0, 1)
	if _, _ = s.List(ctx, ""); listings != 2 {
		t.Error("the listing outlived a failure")
	}
}
