package pack

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// Remote is a node's store behind its API: snapshotstore.Upload sends packages there.
type Remote struct {
	client *api.Client
	bytes  atomic.Int64
	asked  []string
}

// RemoteStore returns the store of a node.
func RemoteStore(client *api.Client) *Remote { return &Remote{client: client} }

// Sent returns how many bytes were sent.
func (r *Remote) Sent() int64 { return r.bytes.Load() }

// Asked returns the objects passed to Absent since the last call. After an upload, these are all objects of the package.
func (r *Remote) Asked() []string {
	defer func() { r.asked = nil }()
	return r.asked
}

// Absent asks the node which objects it lacks.
func (r *Remote) Absent(ctx context.Context, ids []tree.ID) ([]tree.ID, error) {
	texts := make([]string, len(ids))
	for i, id := range ids {
		texts[i] = id.String()
	}
	r.asked = append(r.asked, texts...)
	missing, err := r.client.Missing(ctx, texts)
	if err != nil {
		return nil, err
	}
	absent := make([]tree.ID, len(missing))
	for i, text := range missing {
		if absent[i], err = tree.ParseID(text); err != nil {
			return nil, fmt.Errorf("read the node's answer: %w", err)
		}
	}
	return absent, nil
}

// Send sends objects.
func (r *Remote) Send(ctx context.Context, frames io.Reader) error {
	return r.client.PutObjects(ctx, io.TeeReader(frames, writerFunc(func(b []byte) (int, error) {
		r.bytes.Add(int64(len(b)))
		return len(b), nil
	})))
}
