package pack

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/snapshotstore/upload"
)

const (
	maxDocument = 4 << 20 // bytes of an index, a manifest or a configuration
	maxLayers   = image.MaxLayers
	maxIndexes  = 8 // depth of nested indexes
)

// layered is an image in its original form: a configuration and layers.
type layered struct {
	system string // the required platform; "": any
	config []byte
	layers []func() (io.ReadCloser, error) // the lowest first; tar, compressed or not

	// Digests of the layers and of the manifest, if there is one.
	digests  []string
	manifest string
}

// openImage opens a directory or an archive. Nothing in it leads to other files of this machine.
func openImage(at string) (savedImageFS, error) {
	info, err := os.Stat(at)
	if err != nil {
		return nil, err
	}
	if info.IsDir() {
		root, err := os.OpenRoot(at)
		return upload.Disk{Root: root}, err
	}
	f, err := os.Open(at)
	if err != nil {
		return nil, err
	}
	if files, ok := indexTar(f); ok {
		return files, nil
	}
	f.Close()
	stage, err := upload.NewStage()
	if err != nil {
		return nil, err
	}
	if err := StagePackage(at, stage); err != nil {
		return nil, errors.Join(err, stage.Close())
	}
	return stage, nil
}

func openLayout(files savedImageFS, system string) (layered, error) {
	index, err := document(files, "index.json")
	if errors.Is(err, fs.ErrNotExist) {
		return openSaved(files)
	}
	if err != nil {
		return layered{}, err
	}
	return openIndex(files, index, system, maxIndexes)
}

// openIndex finds the image for a system in an index of OCI.
func openIndex(files savedImageFS, raw []byte, system string, more int) (layered, error) {
	index, err := v1.ParseIndexManifest(bytes.NewReader(raw))
	if err != nil {
		return layered{}, fmt.Errorf("read the image's index: %w", err)
	}
	chosen, err := choose(index.Manifests, system)
	if err != nil {
		return layered{}, err
	}
	if raw, err = blob(files, chosen.Digest); err != nil {
		return layered{}, err
	}
	if chosen.MediaType.IsIndex() {
		if more == 0 {
			return layered{}, errors.New("the image's indexes are nested too deeply")
		}
		return openIndex(files, raw, system, more-1)
	}
	m, err := v1.ParseManifest(bytes.NewReader(raw))
	if err != nil {
		return layered{}, fmt.Errorf("read the image's manifest: %w", err)
	}
	l := layered{manifest: chosen.Digest.String()}
	if l.config, err = blob(files, m.Config.Digest); err != nil {
		return layered{}, err
	}
	for _, layer := range m.Layers {
		l.digests = append(l.digests, layer.Digest.String())
		l.layers = append(l.layers, func() (io.ReadCloser, error) {
			f, err := files.Open(blobPath(layer.Digest))
			if err != nil {
				return nil, err
			}
			return checked{f, bufio.NewReaderSize(f, 1<<20), sha256.New(), layer.Digest.Hex}, nil
		})
	}
	return l, nil
}

// choose returns the only image, or the one for system. It skips signatures and bills of materials.
func choose(all []v1.Descriptor, system string) (v1.Descriptor, error) {
	if len(all) > 1 { // a single entry is the image, whatever its type says
		all = slices.DeleteFunc(slices.Clone(all), isNonImageIndexEntry)
	}
	all = slices.CompactFunc(all, func(a, b v1.Descriptor) bool { return a.Digest == b.Digest }) // each tag has a line
	if len(all) == 1 {
		return all[0], nil
	}
	var has []string
	for _, d := range all {
		if d.Platform == nil {
			continue
		}
		name := d.Platform.OS + "/" + d.Platform.Architecture
		if name == system {
			return d, nil
		}
		has = append(has, name)
	}
	if len(has) == 0 {
		return v1.Descriptor{}, fmt.Errorf("the archive or index holds %d images, and does not say for which platforms they are: save a single image", len(all))
	}
	return v1.Descriptor{}, fmt.Errorf("the image is for %s, and not for %s", strings.Join(has, ", "), system)
}

// openSaved reads an image in the format of older versions of docker save.
func openSaved(files savedImageFS) (layered, error) {
	raw, err := document(files, "manifest.json")
	if errors.Is(err, fs.ErrNotExist) {
		return layered{}, errors.New("the file is not a container image: it has neither index.json nor manifest.json; create an image file with docker save")
	}
	if err != nil {
		return layered{}, err
	}
	var all []struct {
		Config string
		Layers []string
	}
	if err := json.Unmarshal(raw, &all); err != nil {
		return layered{}, fmt.Errorf("read manifest.json: %w", err)
	}
	if len(all) != 1 {
		return layered{}, fmt.Errorf("the archive holds %d images: save a single image", len(all))
	}
	l := layered{}
	if l.config, err = document(files, all[0].Config); err != nil {
		return layered{}, err
	}
	for _, name := range all[0].Layers {
		l.layers = append(l.layers, func() (io.ReadCloser, error) { return files.Open(clean(name)) })
	}
	return l, nil
}

// document reads a file of bounded size.
func document(files savedImageFS, name string) ([]byte, error) {
	f, err := files.Open(clean(name))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	raw, err := io.ReadAll(io.LimitReader(f, maxDocument+1))
	if err == nil && len(raw) > maxDocument {
		err = fmt.Errorf("%s has more than %d MiB", name, maxDocument>>20)
	}
	return raw, err
}

func blobPath(h v1.Hash) string { return path.Join("blobs", h.Algorithm, h.Hex) }

// blob reads a document that is named by its digest.
func blob(files savedImageFS, h v1.Hash) ([]byte, error) {
	raw, err := document(files, blobPath(h))
	if err != nil {
		return nil, err
	}
	if sum := sha256.Sum256(raw); hex.EncodeToString(sum[:]) != h.Hex {
		return nil, fmt.Errorf("%s is damaged: its content has another digest than expected", blobPath(h))
	}
	return raw, nil
}

// settings reads the image's configuration.
func (l layered) settings() (v1.Config, error) {
	said, err := v1.ParseConfigFile(bytes.NewReader(l.config))
	if err != nil {
		return v1.Config{}, fmt.Errorf("read the image's configuration: %w", err)
	}
	if is := said.OS + "/" + said.Architecture; said.OS != "" && said.Architecture != "" && l.system != "" && is != l.system {
		return v1.Config{}, fmt.Errorf("the image is for %s, and not for %s", is, l.system)
	}
	if len(l.layers) > maxLayers {
		return v1.Config{}, fmt.Errorf("the image has %d layers, more than %d", len(l.layers), maxLayers)
	}
	return said.Config, nil
}

// unpackTo applies the layers, and writes the image's configuration beside them.
func (l layered) unpackTo(to target) (image.Config, error) {
	said, err := l.settings()
	if err != nil {
		return image.Config{}, err
	}
	if err := errors.Join(to.Chmod(".", 0o755), to.Mkdir(image.Root, 0o755)); err != nil {
		return image.Config{}, err
	}
	files, err := to.OpenDir(image.Root)
	if err != nil {
		return image.Config{}, err
	}
	defer files.Close()
	u := newLayers(files.(target))
	for i, open := range l.layers {
		if err := readLayer(open, u.apply); err != nil {
			return image.Config{}, fmt.Errorf("layer %d: %w", i+1, err)
		}
	}
	c, err := configOf(said)
	if err != nil {
		return c, err
	}
	accounts, _ := document(files, "etc/passwd") // an image need not have one
	c.User, c.Home = image.LookupUser(string(accounts), said.User)
	c.Modes = u.special()
	raw, err := json.Marshal(c)
	if err == nil && len(raw) > image.MaxConfig {
		err = fmt.Errorf("the image has too many files that are not world-readable")
	}
	if err == nil {
		_, err = to.Add(image.ConfigFile, bytes.NewReader(raw))
	}
	if err == nil {
		err = to.Chmod(image.ConfigFile, 0o644)
	}
	return c, err
}

// configOf returns the parts of an image's configuration that Isonomia supports.
func configOf(said v1.Config) (image.Config, error) {
	c := image.Config{Entrypoint: said.Entrypoint, Cmd: said.Cmd, Env: said.Env, Dir: path.Join("/", said.WorkingDir)}
	for v := range said.Volumes {
		c.Volumes = append(c.Volumes, path.Join("/", v))
	}
	slices.Sort(c.Volumes)
	c.Volumes = slices.Compact(c.Volumes)
	c.Ports = state.SortedKeys(said.ExposedPorts)
	c.StopSignal = signalName(said.StopSignal)
	return c, c.Check()
}

// signals maps the numbers of the supported stop signals to their names.
var signals = map[string]string{"1": "SIGHUP", "2": "SIGINT", "3": "SIGQUIT", "10": "SIGUSR1", "12": "SIGUSR2", "15": "SIGTERM", "28": "SIGWINCH"}

// signalName returns the name of a signal given by name or number. It returns "" for an unsupported signal, and SIGTERM is used instead.
func signalName(s string) string {
	s = strings.ToUpper(s)
	for number, name := range signals {
		if s == number || s == name || "SIG"+s == name {
			return name
		}
	}
	return ""
}
