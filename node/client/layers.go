package client

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/isonomia-mesh/isonomia/activate/image/layer"
	"github.com/isonomia-mesh/isonomia/internal/text/units"
	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/pack"
	"github.com/isonomia-mesh/isonomia/node/client/poll"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
	"github.com/isonomia-mesh/isonomia/snapshotstore/upload"
)

// uploadLayeredImage uploads an image as separate layers. Layers that the node already has are not even read.
func (s *imageUpload) uploadLayeredImage(ctx context.Context, o *pack.Original, c image.Config) (string, error) {
	digests := slices.Compact(slices.Sorted(slices.Values(c.Layers)))
	req := s.findImageRequest()
	for _, digest := range digests {
		req.Layers = append(req.Layers, api.ImageLayer{Digest: digest, Tree: pack.RecallLayer(s.cache, digest)})
	}
	has, err := s.API.FindImage(ctx, req)
	if err != nil {
		return "", err
	}
	sent, err := s.sendLayers(ctx, o, slices.DeleteFunc(digests, func(digest string) bool {
		return slices.ContainsFunc(has.Layers, func(l api.ImageLayer) bool { return l.Digest == digest })
	}))
	if err != nil {
		return "", err
	}
	refs := map[string]tree.Ref{}
	for _, l := range slices.Concat(has.Layers, sent) {
		id, err := tree.ParseID(l.Tree)
		if err != nil {
			return "", fmt.Errorf("read the node's answer: %w", err)
		}
		refs[l.Digest] = layer.Ref(id, l.Size)
	}
	config, err := json.Marshal(c)
	if err != nil {
		return "", err
	}
	return s.uploadMissingObjects(ctx, s.svc, func(_ context.Context, emit tree.Emit) (tree.ID, error) {
		return layer.Package(bytes.NewReader(config), refs, emit)
	})
}

func (s *imageUpload) sendLayers(ctx context.Context, o *pack.Original, digests []string) (sent []api.ImageLayer, err error) {
	var staged []*pack.StagedLayer
	for _, digest := range digests {
		files, err := upload.NewStage()
		if err != nil {
			return nil, err
		}
		defer files.Close()
		staged = append(staged, &pack.StagedLayer{Digest: digest, Files: files})
	}
	if err := s.withDownloadProgress(ctx, func(progress func(came, total int64)) error { return o.StageLayers(staged, progress) }); err != nil {
		return nil, err
	}
	for _, l := range staged {
		id, err := s.uploadMissingObjects(ctx, s.svc, upload.Scan(l.Files, nil))
		if err != nil {
			return nil, err
		}
		pack.RememberLayer(s.cache, l.Digest, id)
		sent = append(sent, api.ImageLayer{Digest: l.Digest, Tree: id, Size: l.Size})
	}
	return sent, nil
}

func (s *imageUpload) withDownloadProgress(ctx context.Context, get func(progress func(came, total int64)) error) error {
	m := s.beginProgressTask("getting the image of " + s.svc.Name)
	defer m.reportEnd()
	var done, all atomic.Int64
	defer poll.Report(ctx, s.showNote, func(context.Context) string {
		if all.Load() == 0 {
			return ""
		}
		return fmt.Sprintf("%s: %s of %s", m.name, units.Bytes(done.Load()), units.Bytes(all.Load()))
	})()
	err := get(func(came, total int64) {
		done.Store(came)
		all.Store(total)
		m.reportProgress(came, total)
	})
	if err != nil {
		return imageError(s.svc, s.pkg, err)
	}
	return nil
}
