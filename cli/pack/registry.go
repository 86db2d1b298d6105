package pack

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"github.com/isonomia-mesh/isonomia/internal/upload"
	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Pulled is an image in a registry. Its layers are downloaded when Image is called.
type Pulled struct {
	Digest string // of the image for one system
	layered
	progress func(came, total int64)
}

// Pull fetches an image's manifest from its registry, with the credentials that docker login has stored on this machine. If the
// registry refuses them, Pull calls secret with a name such as registry-ghcr-io. secret returns USER:PASSWORD, or nil.
func Pull(ctx context.Context, at, system string, secret func(name string) []byte) (*Pulled, error) {
	ref, err := name.ParseReference(at)
	if err != nil {
		return nil, err
	}
	platform, err := v1.ParsePlatform(system)
	if err != nil {
		return nil, err
	}
	ask := func(auth remote.Option) (v1.Image, error) {
		return remote.Image(ref, remote.WithContext(ctx), auth, remote.WithPlatform(*platform), remote.WithTransport(client.Transport))
	}
	img, err := ask(remote.WithAuthFromKeychain(authn.DefaultKeychain))
	secretName := secretOf(ref.Context().RegistryStr())
	if errors.Is(refusal(err), errRefused) {
		if user, password, ok := strings.Cut(strings.TrimRight(string(secret(secretName)), "\r\n"), ":"); ok {
			img, err = ask(remote.WithAuth(&authn.Basic{Username: user, Password: password}))
		}
	}
	if err = refusal(err); errors.Is(err, errRefused) {
		return nil, fmt.Errorf("%w: give USER:PASSWORD to isonomia secret set %s, or use docker login", err, secretName)
	}
	if err != nil {
		return nil, err
	}
	m, err := img.Manifest()
	if err != nil {
		return nil, err
	}
	if m.Config.Size > maxDocument {
		return nil, fmt.Errorf("the image's configuration has more than %d MiB", maxDocument>>20)
	}
	hash, err := img.Digest()
	if err != nil {
		return nil, err
	}
	all, err := img.Layers()
	if err != nil {
		return nil, err
	}
	p := &Pulled{Digest: hash.String(), layered: layered{system: system}}
	if p.config, err = img.RawConfigFile(); err != nil {
		return nil, refusal(err)
	}
	came, total := int64(0), int64(0)
	for i, layer := range all {
		total += m.Layers[i].Size
		p.layers = append(p.layers, func() (io.ReadCloser, error) {
			r, err := layer.Compressed() // checks the digest at its end
			if err != nil {
				return nil, refusal(err)
			}
			return stallable(r, func(n int) {
				came += int64(n)
				p.progress(came, total)
			}), nil
		})
	}
	return p, nil
}

// secretOf returns the name of the secret with a registry's credentials. The name is unique to the host, so no other
// host gets the password.
func secretOf(registry string) string {
	name := "registry-" + strings.NewReplacer(".", "-", "-", "--", ":", "_").Replace(registry)
	if !state.ValidSecret(name) || strings.Contains(registry, "_") || strings.Contains(name, "---") {
		return fmt.Sprintf("registry_%.16x", sha256.Sum256([]byte(registry)))
	}
	return name
}

var errRefused = errors.New("the registry refuses it")

// refusal converts a registry's error to a one-line message.
func refusal(err error) error {
	var said *transport.Error
	if !errors.As(err, &said) {
		return err
	}
	switch said.StatusCode {
	case http.StatusUnauthorized, http.StatusForbidden:
		return fmt.Errorf("%w (%s)", errRefused, http.StatusText(said.StatusCode))
	case http.StatusNotFound:
		return errors.New("the registry has no such image")
	}
	return errors.New(strings.ReplaceAll(err.Error(), "\n", " "))
}

// stalling is a reader that aborts a download when no data arrive for stallsAfter.
type stalling struct {
	io.ReadCloser
	timer   *time.Timer
	stalled atomic.Bool
	came    func(n int)
}

func stallable(r io.ReadCloser, came func(n int)) io.ReadCloser {
	s := &stalling{ReadCloser: r, came: came}
	s.timer = time.AfterFunc(stallsAfter, func() {
		s.stalled.Store(true)
		r.Close()
	})
	return s
}

func (s *stalling) Read(b []byte) (int, error) {
	n, err := s.ReadCloser.Read(b)
	if s.stalled.Load() {
		return n, fmt.Errorf("the registry sent nothing for %s", stallsAfter)
	}
	s.timer.Reset(stallsAfter)
	s.came(n)
	return n, err
}

func (s *stalling) Close() error {
	s.timer.Stop()
	return s.ReadCloser.Close()
}

// Stage is like Image, but does not depend on what this machine's file system can hold.
func (p *Pulled) Stage(to *upload.Stage, progress func(came, total int64)) (image.Config, error) {
	p.progress = progress
	return p.unpackTo(to)
}
