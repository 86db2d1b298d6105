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

	"github.com/isonomia-mesh/isonomia/internal/image/layer"
	"github.com/isonomia-mesh/isonomia/internal/upload"
	"github.com/isonomia-mesh/isonomia/model/image"
)

const layersAtOnce = 3 // as in Docker

// Original is an image in a file or a registry, whose layers are read only if they are asked for.
type Original struct {
	layered
	files fileSet // nil in a registry
	blobs *blobs  // nil in a file
}

// OpenImage opens an image of this machine: see Image.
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

// Original returns the image.
func (p *Pulled) Original() *Original { return &Original{layered: p.layered, blobs: p.blobs} }

// Close releases the image. Downloads stay in the cache for the next try, unless the image was sent.
func (o *Original) Close(sent bool) {
	if o.files != nil {
		_ = o.files.Close() // it was only read
	} else if sent {
		o.blobs.discard()
	}
}

// Flatten stages the image as a flat package.
func (o *Original) Flatten(to *upload.Stage, progress func(came, total int64)) (image.Config, error) {
	o.blobs.expect(o.digests, progress)
	return o.unpackTo(to)
}

// Config returns the configuration for a package with layers. The node fills in User and Home.
func (o *Original) Config() (image.Config, error) {
	said, err := o.settings()
	if err != nil {
		return image.Config{}, err
	}
	var docker struct {
		Config struct{ Healthcheck *image.Health } // v1.HealthConfig lacks a field
	}
	c, err := configOf(said)
	if err = cmp.Or(err, json.Unmarshal(o.config, &docker), o.findDigests()); err != nil {
		return c, err
	}
	c.Layers, c.Digest, c.RunAs, c.RawStopSignal, c.Health = o.digests, o.manifest, said.User, said.StopSignal, docker.Config.Healthcheck
	c.Shell = said.Shell
	return c, nil
}

// findDigests computes those that the older format of docker save does not state.
func (o *Original) findDigests() error {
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

// StagedLayer is a layer as a package has it.
type StagedLayer struct {
	Digest string
	Files  *upload.Stage
	Size   int64 // of its files

	index []byte
}

// StageLayers fills the empty Files of some of the layers that Config names.
func (o *Original) StageLayers(wanted []*StagedLayer, progress func(came, total int64)) error {
	var digests []string
	for _, l := range wanted {
		digests = append(digests, l.Digest)
	}
	o.blobs.expect(digests, progress)
	group, failed := errgroup.WithContext(context.Background())
	group.SetLimit(layersAtOnce)
	for _, l := range wanted {
		group.Go(func() error {
			if err := failed.Err(); err != nil {
				return err
			}
			i := slices.Index(o.digests, l.Digest)
			if err := readLayer(o.layers[i], l.fill); err != nil {
				return fmt.Errorf("layer %d: %w", i+1, err)
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	// Whether layers fit together shows here as far as all below them were read, and otherwise on the node.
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

func (l *StagedLayer) fill(archive io.Reader) error {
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
