package pack

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Pulled is an image in a registry. Its layers are downloaded when Image is called.
type Pulled struct {
	Digest string // of the image for one system
	HasTLS bool   // the registry has answered over HTTPS
	layered
	blobs *layerDownloader
}

// PullOptions configure PullWith.
type PullOptions struct {
	System   string
	Secret   func(name string) []byte
	Cache    string   // where unfinished downloads are kept; "": nowhere
	Insecure []string // registries, as HOST[:PORT], that may be used with a login over plain HTTP
	Hurry    bool     // the caller can do without the registry, and does not wait long for it
	Tags     string   // where the digests of tags are kept; "": nowhere
	Have     string   // the digest of an image that the caller has: see ErrUnchanged
	// WasInsecure says that a deployment has allowed plain HTTP for the image's registry. That holds for the cluster's login. It holds for this
	// machine's login only after RememberInsecure, because nobody else may decide that it travels unencrypted.
	WasInsecure bool
	// ForOthers says that a node asks for a person of the cluster. It then uses neither the credentials that docker login has
	// stored on the machine, nor the machine's access to link-local addresses.
	ForOthers bool
}

// How long a registry may take for an image's manifest and configuration.
const (
	manifestWithin = 2 * time.Minute
	hurryWithin    = 10 * time.Second
)

// ErrUnavailable means that a registry has failed to say whether it has an image.
var ErrUnavailable = errors.New("the registry is not available")

// ErrUnchanged means that the name still stands for PullOptions.Have. Only a HEAD request was made, which registries do not
// count as a pull.
var ErrUnchanged = errors.New("the image has not changed")

// RegistryOf returns the HOST[:PORT] in the name of an image; "" if that is invalid.
func RegistryOf(at string) string {
	ref, err := name.ParseReference(at)
	if err != nil {
		return ""
	}
	return ref.Context().RegistryStr()
}

// PullWith fetches an image's manifest from its registry, with the credentials that docker login has stored on this machine. If the
// registry refuses them, it calls opts.Secret with a name such as registry-ghcr-io, which returns USER:PASSWORD, or nil.
func PullWith(ctx context.Context, at string, opts PullOptions) (*Pulled, error) {
	return puller{PullOptions: opts}.pull(ctx, at)
}

func (r puller) pull(ctx context.Context, at string) (*Pulled, error) {
	isNamed := slices.Contains(r.Insecure, RegistryOf(at))
	r.insecure = isNamed || r.WasInsecure
	r.insecureForOwnLogin = isNamed || r.WasInsecure && IsRememberedInsecure(r.Tags, RegistryOf(at))
	var naming []name.Option
	if r.insecure {
		naming = append(naming, name.Insecure)
	}
	var err error
	if r.ref, err = name.ParseReference(at, naming...); err != nil {
		return nil, err
	}
	if r.platform, err = v1.ParsePlatform(r.System); err != nil {
		return nil, err
	}
	within, tries := r.within(), downloadTries
	ctx, cancel := context.WithCancelCause(ctx) // no deadline, because the library keeps it for the layers
	defer time.AfterFunc(within, func() { cancel(fmt.Errorf("the registry has not answered in %s", within)) }).Stop()
	for pause := downloadPause; ; pause *= 2 {
		p, err := r.logIn(ctx)
		if errors.Is(err, errRetryLater) {
			return nil, r.unavailable(err, err)
		}
		if err == nil || !isOutage(err) && ctx.Err() == nil {
			return p, refusal(err)
		}
		if tries--; tries == 0 || ctx.Err() != nil {
			return nil, r.unavailable(cmp.Or(context.Cause(ctx), refusal(err)), err)
		}
		wait.For(ctx, pause)
	}
}

// isOutage tells a failure of the registry or the network from a fault of the image.
func isOutage(err error) bool {
	return isRetryableDownloadError(err) && (errors.As(err, new(*transport.Error)) || errors.As(err, new(net.Error)) || errors.Is(err, io.ErrUnexpectedEOF))
}

func isPullLimit(err error) bool {
	said, answered := errors.AsType[*transport.Error](err)
	return answered && said.StatusCode == http.StatusTooManyRequests || errors.Is(err, retryLaterStatusError(http.StatusTooManyRequests))
}

func (r puller) unavailable(why, lastAnswer error) error {
	if !isPullLimit(lastAnswer) {
		return fmt.Errorf("%w: %w", ErrUnavailable, why)
	}
	return fmt.Errorf("%w: %w. You have reached the registry's limit of pulls: wait, or store USER:PASSWORD of a registry account with isonomia secret set %s",
		ErrUnavailable, why, secretOf(r.ref.Context().RegistryStr()))
}

type puller struct {
	PullOptions
	ref      name.Reference
	platform *v1.Platform

	insecure, insecureForOwnLogin bool
	// connected, if set, is called with each transport that has logged in.
	connected func(name.Repository, http.RoundTripper)
}

func (r puller) within() time.Duration {
	if r.Hurry {
		return hurryWithin
	}
	return manifestWithin
}

// logIn asks for the image with this machine's login, and then with the cluster's.
func (r puller) logIn(ctx context.Context) (*Pulled, error) {
	registry := r.ref.Context().RegistryStr()
	keychain := authn.Keychain(authn.DefaultKeychain)
	if r.ForOthers {
		keychain = authn.NewMultiKeychain()
	}
	auth, err := authn.Resolve(ctx, keychain, r.ref.Context())
	if err != nil {
		return nil, err
	}
	p, err := r.ask(ctx, auth, r.insecureForOwnLogin)
	if errors.Is(err, errPlainHTTP) { // the image may need no login
		if p, err := r.ask(ctx, authn.Anonymous, true); !errors.Is(refusal(err), errRefused) {
			return p, err
		}
	}
	wantsLogin := errors.Is(refusal(err), errRefused) || isPullLimit(err) || errors.Is(err, errPlainHTTP) && r.insecure
	if first := err; wantsLogin && r.Secret != nil {
		if user, password, ok := strings.Cut(strings.TrimRight(string(r.Secret(secretOf(registry))), "\r\n"), ":"); ok {
			p, err = r.ask(ctx, &authn.Basic{Username: user, Password: password}, r.insecure)
		}
		if isPullLimit(first) && errors.Is(refusal(err), errRefused) { // the cluster may still do with the image that it has
			return nil, first
		}
	}
	switch {
	case errors.Is(err, errPlainHTTP), errors.Is(err, http.ErrSchemeMismatch) && r.ref.Context().Scheme() == "https":
		return nil, fmt.Errorf("%w: enable TLS on the registry, or allow plain HTTP with --insecure-registry %s", errPlainHTTP, registry)
	case errors.Is(refusal(err), errRefused):
		return nil, fmt.Errorf("%w: store USER:PASSWORD of a registry account with isonomia secret set %s, or use docker login", refusal(err), secretOf(registry))
	}
	return p, err
}

func (r puller) ask(ctx context.Context, auth authn.Authenticator, allowsPlainHTTP bool) (*Pulled, error) {
	watch := &plainHTTPWatch{RoundTripper: r.httpTransport()}
	repo, via := r.ref.Context(), http.RoundTripper(retryAfterTransport{watch, manifestWithin / 2})
	if auth != authn.Anonymous && !allowsPlainHTTP {
		via = plainHTTPGuard{via}
	}
	via, err := transport.NewWithContext(ctx, repo.Registry, auth, via, []string{repo.Scope(transport.PullScope)})
	if err != nil {
		return nil, watch.causeOf(err)
	}
	if r.connected != nil {
		r.connected(repo, via)
	}
	img, err := r.find(remote.WithContext(ctx), remote.WithPlatform(*r.platform), remote.WithTransport(via))
	if err != nil {
		return nil, err
	}
	m, err := img.Manifest()
	if err != nil {
		return nil, err
	}
	if m.Config.Size > maxDocument {
		return nil, fmt.Errorf("the image's configuration is larger than %d MiB", maxDocument>>20)
	}
	hash, err := img.Digest()
	if err != nil {
		return nil, err
	}
	p := &Pulled{Digest: hash.String(), HasTLS: !watch.wasUsed.Load(), layered: layered{system: r.System, manifest: hash.String()},
		blobs: &layerDownloader{repo: repo, image: img, layers: m.Layers, client: &http.Client{Transport: via, CheckRedirect: checkRedirect}, cache: r.Cache, pause: downloadPause}}
	if p.config, err = img.RawConfigFile(); err != nil {
		return nil, err
	}
	for _, d := range m.Layers {
		p.digests = append(p.digests, d.Digest.String())
		p.layers = append(p.layers, func() (io.ReadCloser, error) { return p.blobs.openVerifiedLayer(ctx, d) })
	}
	return p, nil
}

// find returns the image for the platform, or ErrUnchanged.
func (r puller) find(opts ...remote.Option) (v1.Image, error) {
	if r.Have != "" {
		switch head, err := remote.Head(r.ref, opts...); {
		case err == nil && r.isTagUnchanged(head.Digest.String()):
			r.recordTagLookup(head.Digest.String(), r.Have)
			return nil, ErrUnchanged
		case errors.Is(err, errRetryLater), errors.Is(refusal(err), errRefused): // other errors may be those of HEAD alone
			return nil, err
		}
	}
	named, err := remote.Get(r.ref, opts...)
	if err != nil {
		return nil, err
	}
	img, err := named.Image()
	if err != nil {
		return nil, err
	}
	digest, err := img.Digest()
	if err == nil {
		r.recordTagLookup(named.Digest.String(), digest.String())
	}
	return img, err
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

var (
	errRefused     = errors.New("the registry refuses access")
	errNoSuchImage = errors.New("the registry has no such image")
)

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
		return errNoSuchImage
	}
	if len(said.Errors) == 0 { // the body is some proxy's page
		return fmt.Errorf("the registry answers %d %s", said.StatusCode, http.StatusText(said.StatusCode))
	}
	return errors.New(strings.ReplaceAll(said.Error(), "\n", " "))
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
