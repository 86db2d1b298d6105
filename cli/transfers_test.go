package cli

import (
	"crypto/rand"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

func TestUploadThatBreaksOffIsResumed(t *testing.T) {
	t.Parallel()
	const size, perConnection = 3 << 20, 2 << 20
	behind, store := storeNode(t)
	n := newFakeNode(t)
	n.mux.Handle("/", behind.mux)
	n.mux.HandleFunc("PUT /v1/objects", func(_ http.ResponseWriter, r *http.Request) {
		if _, err := store.ReceiveObjects(r.Context(), io.LimitReader(r.Body, perConnection)); err != nil {
			panic(http.ErrAbortHandler)
		}
		io.Copy(io.Discard, r.Body)
	})
	dir, file := t.TempDir(), make([]byte, size)
	rand.Read(file)
	writeFiles(t, dir, map[string]string{"web/large": string(file)})
	op, _ := newOperation(n)
	trees, err := op.packages(t.Context(), dir, &config.Model{Services: []*config.Service{packaged("web", "web")}})
	testkit.Check(t, err)
	root, _ := snapshotstore.ParseID(trees["web"])
	if whole, err := store.HasTree(t.Context(), root); !whole || n.asked("PUT /v1/objects") != 2 {
		t.Errorf("whole: %v after %d uploads, %v", whole, n.asked("PUT /v1/objects"), err)
	}
}

func TestProposalWaitsForANodeThatWasCutOffDuringTheCopy(t *testing.T) {
	t.Parallel()
	behind := newDeployNode(t, []api.Error{{Code: api.CodeInvalidModel, Message: "n2: it is down"}}, settledEvents()...)
	n := newFakeNode(t)
	n.mux.Handle("/", behind.mux)
	n.answer("GET /v1/transfers", []api.Transfer{{Node: "n2", Kind: api.TransferPackage, Done: 1, Total: 9}})
	n.mux.HandleFunc("POST /v1/deploy", func(w http.ResponseWriter, r *http.Request) {
		wait.Retry(r.Context(), time.Minute, 10*time.Millisecond, func() bool { return n.asked("GET /v1/transfers") > 1 })
		behind.mux.ServeHTTP(w, r)
	})
	got := invoke(t, n, []string{"rollback", "--yes"})
	got.want(t, 0)
	wantContains(t, got.out, "copying a package to n2: 1 B of 9 B", "waiting until the plan is valid")
}
