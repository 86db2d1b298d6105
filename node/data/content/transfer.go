package content

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// source is another node as a source of objects.
type source struct {
	peers *rpc.Client
	id    string
	name  string
}

func (s source) String() string { return s.name }

// Objects returns frames of those objects that the node has.
func (s source) Objects(ctx context.Context, ids []snapshotstore.ID) (io.ReadCloser, error) {
	var b strings.Builder
	for _, id := range ids {
		fmt.Fprintln(&b, id)
	}
	resp, err := rpc.Open(ctx, rpc.Objects, s.peers, s.id, rpc.Text(b.String()))
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}

// Deltas returns objects as differences from those that are here.
func (s source) Deltas(ctx context.Context, wants []snapshotstore.Want) (io.ReadCloser, error) {
	resp, err := rpc.Open(ctx, rpc.Deltas, s.peers, s.id, snapshotstore.AppendWants(nil, wants))
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}

// Hold fetches the trees that another node asks this one to keep.
func (c *Store) Hold(ctx context.Context, ids []byte) ([]byte, error) {
	asker := ""
	if c.cfg.Asker != nil {
		asker = c.cfg.Asker(ctx)
	}
	trees := strings.Fields(string(ids))
	c.uploads.pinTrees(trees, time.Now())
	for _, tree := range trees {
		if err := c.holdOne(ctx, tree, asker); err != nil {
			return nil, err
		}
	}
	c.uploads.pinTrees(trees, time.Now()) // the fetch may have outlasted the first pin
	return nil, nil
}

// askerAlone is how long a manager fetches only from the node that asked it to hold a tree.
const askerAlone = 3 * time.Second

// holdOne fetches from the asking node, which is usually the only one with the tree. If that takes long, a manager asks
// the others too: one may have a part, from a copy that broke off. They would refuse a worker.
func (c *Store) holdOne(ctx context.Context, tree, asker string) error {
	if !c.cfg.Replica.State().Nodes.At(c.cfg.Node).Server {
		return c.fetch(ctx, api.TransferPackage, tree, asker, snapshotstore.FetchOptions{})
	}
	alone, cancel := context.WithTimeout(ctx, askerAlone)
	defer cancel()
	if err := c.fetch(alone, api.TransferPackage, tree, asker, snapshotstore.FetchOptions{}); err == nil || alone.Err() == nil {
		return err
	}
	return c.Fetch(ctx, tree)
}

// HandleBlobs adds the routes on which other nodes fetch objects from this one.
func (c *Store) HandleBlobs(mux *http.ServeMux) {
	mux.HandleFunc(rpc.Objects.Pattern, c.answer(func(w http.ResponseWriter, r *http.Request, body []byte) error {
		var ids []snapshotstore.ID
		for _, line := range strings.Fields(string(body)) {
			id, err := snapshotstore.ParseID(line)
			if err != nil {
				return err
			}
			ids = append(ids, id)
		}
		if err := c.permit(r.Context(), ids); err != nil {
			return err
		}
		return c.cfg.Objects.SendObjects(r.Context(), w, ids)
	}))
	mux.HandleFunc(rpc.Deltas.Pattern, c.answer(func(w http.ResponseWriter, r *http.Request, body []byte) error {
		wants, err := snapshotstore.ParseWants(body)
		if err != nil {
			return err
		}
		var ids []snapshotstore.ID
		for _, want := range wants {
			ids = append(append(ids, want.ID), want.Bases...) // a difference tells something of both
		}
		if err := c.permit(r.Context(), ids); err != nil {
			return err
		}
		return c.cfg.Objects.SendDeltas(r.Context(), w, wants)
	}))
}

// answer reads the body of a request for send. If send fails midway the connection is cut, so that the reader does not
// take a part for the whole.
func (c *Store) answer(send func(w http.ResponseWriter, r *http.Request, body []byte) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, rpc.MaxBody))
		if err == nil {
			err = send(w, r, body)
		}
		if denied := (*api.Error)(nil); errors.As(err, &denied) { // nothing was sent
			w.WriteHeader(http.StatusForbidden)
			_ = json.NewEncoder(w).Encode(denied)
			return
		}
		if err != nil {
			c.cfg.Log.Debug("cannot send the files of a package or snapshot to another node", "to", r.RemoteAddr, "err", err)
			panic(http.ErrAbortHandler)
		}
	}
}
