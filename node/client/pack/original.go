package pack

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"golang.org/x/sync/errgroup"

	"github.com/isonomia-mesh/isonomia/activate/image/layer"
	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/snapshotstore/upload"
)

const maxParallelLayers = 3 // how many image layers are read at once; Docker has the same default

// Original is a container image in a local file or a registry. Its layers are read only on demand.
type Original struct {
	layered
	files savedImageFS     // the files of a saved local image; nil if the image is in a registry
	blobs *layerDownloader // downloads the layers from a registry; nil if the image is in a local file
}

// OpenImage opens a local image for a platform. See Image for the accepted forms.
func OpenImage(at, system string) (*Original, error) {
	files, err := openImage(at)
	if err != nil {
		return nil, err
	}
	l, err := openLayout(files, system)
	if err != nil {
		return nil, errors.Join(err, files.Close())
	}
	l.system = system
	return &Original{layered: l, files: files}, nil
}

// Original returns the registry image in unflattened form; its layers are not downloaded yet.
func (p *Pulled) Original() *Original { return &Original{layered: p.layered, blobs: p.blobs} }

// Close releases the image. Downloaded layers stay in the cache for a retry, unless sent says that the cluster has received them.
func (o *Original) Close(sent bool) {
	if o.files != nil {
		_ = o.files.Close() // closing files that were only read cannot lose data
	} else if sent {
		o.blobs.deleteCachedLayers()
	}
}

// Flatten merges the image's layers into one file tree in to, and returns the image's configuration.
func (o *Original) Flatten(to *upload.Stage, progress func(came, total int64)) (image.Config, error) {
	o.blobs.resetProgress(o.digests, progress)
	return o.unpackTo(to)
}

// Config returns the image's configuration for a package that keeps its layers separate. The node fills in User and Home.
func (o *Original) Config() (image.Config, error) {
	said, err := o.settings()
	if err != nil {
		return image.Config{}, err
	}
	var docker struct {
		Config struct{ Healthcheck *image.Health } // the health check is parsed separately, because v1.HealthConfig lacks one of its fields
	}
	c, err := configOf(said)
	if err = cmp.Or(err, json.Unmarshal(o.config, &docker), o.computeMissingDigests()); err != nil {
		return c, err
	}
	c.Layers, c.Digest, c.RunAs, c.RawStopSignal, c.Health = o.digests, o.manifest, said.User, said.StopSignal, docker.Config.Healthcheck
	c.Shell = said.Shell
	return c, nil
}

// computeMissingDigests hashes the layers whose digests the older "docker save" format does not record.
func (o *Original) computeMissingDigests() error {
	for _, open := range o.layers[len(o.digests):] {
		r, err := open()
		if err != nil {
			return err
		}
		sum, _, err := v1.SHA256(r)
		if err = cmp.Or(err, r.Close()); err != nil {
			return err
		}
		o.digests = append(o.digests, sum.String())
	}
	return nil
}

// StagedLayer is an image layer, converted to the files that a package stores for it, and ready to upload.
type StagedLayer struct {
	Digest string
	Files  *upload.Stage
	Size   int64 // the total size of Files, in bytes

	index []byte
}

// StageLayers reads each wanted image layer into its StagedLayer.Files, which must be empty. The layers must be among those that Config lists.
func (o *Original) StageLayers(wanted []*StagedLayer, progress func(came, total int64)) error {
	var digests []string
	for _, l := range wanted {
		digests = append(digests, l.Digest)
	}
	o.blobs.resetProgress(digests, progress)
	group, failed := errgroup.WithContext(context.Background())
	group.SetLimit(maxParallelLayers)
	for _, l := range wanted {
		group.Go(func() error {
			if err := failed.Err(); err != nil {
				return err
			}
			i := slices.Index(o.digests, l.Digest)
			if err := readLayer(o.layers[i], l.fillFromArchive); err != nil {
				return fmt.Errorf("layer %d: %w", i+1, err)
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	// Check that the layers stack correctly, as far as all lower layers were read here. The node checks the rest.
	var lowest []layer.Layer
	for _, digest := range o.digests {
		i := slices.Index(digests, digest)
		if i < 0 {
			break
		}
		lowest = append(lowest, layer.Layer{ID: digest, Index: wanted[i].index})
	}
	_, err := layer.Stack(lowest)
	return err
}

func (l *StagedLayer) fillFromArchive(archive io.Reader) error {
	r, w := io.Pipe()
	var splitting sync.WaitGroup
	splitting.Go(func() {
		data := bufio.NewWriterSize(w, 1<<20)
		var err error
		l.index, err = layer.Split(archive, data)
		w.CloseWithError(cmp.Or(err, data.Flush()))
	})
	size, err := l.Files.Add(layer.DataFile, r)
	r.CloseWithError(err)
	splitting.Wait()
	if l.Size = size + int64(len(l.index)); err == nil {
		_, err = l.Files.Add(layer.IndexFile, bytes.NewReader(l.index))
	}
	return err
}
