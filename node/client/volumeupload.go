package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/isonomia-mesh/isonomia/internal/text/units"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/poll"
)

const (
	// maxImportAttempts limits the consecutive upload attempts that make no progress.
	maxImportAttempts   = 30
	importRetryInterval = 2 * time.Second
)

// uploadVolumeImport uploads a volume's data, resuming after interruptions, and returns the ID of the resulting snapshot.
func (p *preparation) uploadVolumeImport(ctx context.Context, v volumeImport) (string, error) {
	var read atomic.Int64
	defer poll.Report(ctx, p.showNote, func(context.Context) string {
		return fmt.Sprintf("%s: %s of %s", cmp.Or(p.change.Request.Labels[v.service], v.service), units.Bytes(read.Load()), units.Bytes(max(read.Load(), v.survey.Bytes)))
	})()
	req := api.ImportRequest{System: p.change.Request.System, Service: v.holder.Name, Server: v.holder.Replicates(), Source: v.survey.Fingerprint, Room: v.survey.Room}
	for tries, furthest := 1, int64(0); ; tries++ {
		at, err := p.API.BeginImport(ctx, req)
		if at.Received > furthest {
			tries, furthest = 1, at.Received
			p.showNote("Resuming the upload after the " + units.Bytes(at.Received) + " that the node has already received.")
		}
		if err == nil && at.Snapshot == "" {
			read.Store(0)
			at, err = p.uploadRestOfVolumeImport(ctx, req, v, at.Received, &read)
		}
		if interrupted := api.CodeOf(err) == api.CodeUnreachable || api.CodeOf(err) == api.CodeStale; !interrupted || tries == maxImportAttempts {
			return at.Snapshot, err
		}
		wait.For(ctx, importRetryInterval)
	}
}

func (p *preparation) uploadRestOfVolumeImport(ctx context.Context, req api.ImportRequest, v volumeImport, offset int64, read *atomic.Int64) (api.Import, error) {
	body, w := io.Pipe()
	compressed, err := zstd.NewWriter(w, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1))
	if err != nil {
		return api.Import{}, err
	}
	written := make(chan error, 1)
	go func() {
		err := v.survey.WriteTarFrom(ctx, compressed, offset, read)
		if err == nil {
			err = compressed.Close()
		}
		w.CloseWithError(err)
		written <- err
	}()
	at, err := p.API.SendImport(ctx, req, offset, body)
	body.Close()
	if ofSource := <-written; ofSource != nil && !errors.Is(ofSource, io.ErrClosedPipe) {
		return api.Import{}, ofSource
	}
	return at, err
}
