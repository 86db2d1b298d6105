package build

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/linux/feature"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// sandboxVersion is part of every build's input. It must be raised when the sandbox changes what a build sees.
const sandboxVersion = 1

// isolation says how well a build is isolated; smaller is better.
type isolation int

const (
	// isolateRoot: the agent is root. Mount and process namespaces, a user of its own.
	isolateRoot isolation = iota + 1
	// isolateUser: the same in a user namespace, which needs no privilege; the user is the agent's.
	isolateUser
	// isolateNone: where neither is allowed. Its processes are found and ended, and as root it has a user of its own, but
	// it sees the real paths.
	isolateNone
)

const (
	sandboxUID = 69999 // where the agent is root; below the range of the services' own uids

	sandboxTmp  = "/tmp"
	sandboxPath = "/tmp/build" // always, so that paths that a compiler writes down are the same on every machine
)

// sandbox is where a build runs, below DIR/build. In its namespaces the build sees
//
//	/tmp/build        work/box: src, a writable copy of the source; out, what becomes the package; uses/NAME, packages of others
//	/tmp/build/home   caches/SYSTEM: HOME, which stays from build to build of one system
//	/tmp, /var/tmp    work/tmp
//	/dev/shm          an empty tmpfs of 64 MiB
//	DIR               nothing
//
// and everything else read-only.
type sandbox struct {
	dir    paths
	system string
	cache  string
	mode   isolation
	uses   []string // names of packages of others
	// network gives the build the machine's network, as a service of its system has it. Without it, the build cannot reach even this machine's services.
	network bool
	uid     int // of the build, -1 for the agent's own
	limits  limits
}

func (b *sandbox) host(name string) string { return b.dir.work("box", name) }

// seen returns the path by which the build itself finds src, out or home.
func (b *sandbox) seen(name string) string {
	switch {
	case b.mode != isolateNone:
		return filepath.Join(sandboxPath, name)
	case name == "home":
		return b.cache
	}
	return b.host(name)
}

func (b *sandbox) tmp() string {
	if b.mode != isolateNone {
		return sandboxTmp
	}
	return b.dir.work("tmp")
}

// paths is the data directory.
type paths string

func (p paths) work(elem ...string) string {
	return filepath.Join(append([]string{string(p), "build", "work"}, elem...)...)
}
func (p paths) cache(system string) string {
	return filepath.Join(string(p), "build", "caches", system)
}

// sharedCache is where earlier releases had the HOME of all systems' builds.
func (p paths) sharedCache() string { return filepath.Join(string(p), "build", "cache") }

// newSandbox lays out empty directories. The caller has the builder's slot.
func (b *Builder) newSandbox(ctx context.Context, system string, log func(string)) (*sandbox, error) {
	box := &sandbox{dir: b.dir, system: system, cache: b.dir.cache(system), uid: -1, limits: b.limits.complete()}
	if os.Geteuid() == 0 {
		box.uid = sandboxUID
	}
	if err := box.remove(); err != nil {
		return nil, fmt.Errorf("clear the build directory: %w", err)
	}
	if err := box.makeDirs(); err != nil {
		return nil, fmt.Errorf("make the build directory: %w", err)
	}
	if b.mode == 0 {
		mode, why := box.probe(ctx)
		if feature.IsTransient(why) { // or all later builds would run without isolation
			return nil, fmt.Errorf("isolate the build: %w", why)
		}
		if b.mode = mode; why != nil {
			b.cfg.Log.Warn("builds cannot be isolated in namespaces on this node", "reason", why)
		}
	}
	if box.mode = b.mode; box.mode == isolateNone {
		log("note: this node cannot create namespaces, so the build sees the node's own paths")
	}
	return box, nil
}

func (m isolation) String() string {
	return [...]string{"unknown", "namespaces", "user namespace", "none"}[m]
}

func (b *sandbox) makeDirs() error {
	if err := b.checkCaches(); err != nil {
		return err
	}
	// Others may pass through work, not look around in it: the build's own user must reach box where there are no
	// namespaces.
	for _, d := range []struct {
		path string
		mode os.FileMode
		own  bool
	}{
		{b.dir.work(), 0o711, false}, {b.dir.work("box"), 0o700, true}, {b.dir.work("tmp"), 0o700, true},
		{b.dir.work("tmp", "build"), 0o700, false}, {b.host("out"), 0o755, true}, {b.host("home"), 0o755, false},
		{filepath.Dir(b.cache), 0o711, false}, {b.cache, 0o700, true},
	} {
		if err := os.MkdirAll(d.path, d.mode); err != nil {
			return err
		}
		if !d.own || b.uid < 0 {
			continue
		}
		if err := os.Lchown(d.path, b.uid, b.uid); err != nil {
			return err
		}
	}
	return nil
}

// checkCaches makes the caches of other systems inaccessible: all builds run as one user, and without namespaces could
// reach them. It deletes a cache that belongs to another user, as after the agent became root.
func (b *sandbox) checkCaches() error {
	if err := durable.RemoveAll(b.dir.sharedCache()); err != nil {
		return err
	}
	all, err := os.ReadDir(filepath.Dir(b.cache))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, d := range all {
		path := filepath.Join(filepath.Dir(b.cache), d.Name())
		info, infoErr := d.Info()
		switch {
		case infoErr != nil:
			err = errors.Join(err, infoErr)
		case !info.IsDir() || ownerOf(info) != os.Geteuid() && ownerOf(info) != b.uid:
			err = errors.Join(err, durable.RemoveAll(path))
		case b.uid >= 0 && path != b.cache:
			err = errors.Join(err, os.Lchown(path, 0, 0), os.Chmod(path, 0o700)) // a build may have opened it for all
		}
	}
	return err
}

// remove deletes everything but the caches.
func (b *sandbox) remove() error { return durable.RemoveAll(b.dir.work()) }

// fill writes the source, owned by the build's user and writable, and the packages that the build uses.
func (b *Builder) fill(ctx context.Context, box *sandbox, req api.BuildRequest) error {
	src, err := b.layOut(ctx, box, "src", req.Source)
	if err != nil {
		return fmt.Errorf("unpack the build's source files: %w", err)
	}
	if err := box.handOver(src); err != nil {
		return fmt.Errorf("give the build's user ownership of the source files: %w", err)
	}
	if err := os.Rename(src, box.host("src")); err != nil {
		return err
	}
	for name, tree := range req.Uses {
		dir, err := b.layOut(ctx, box, "uses-"+name, tree)
		if err != nil {
			return fmt.Errorf("lay out package %s: %w", name, err)
		}
		if err := os.MkdirAll(box.host("uses"), 0o755); err != nil {
			return err
		}
		if err := os.Rename(dir, filepath.Join(box.host("uses"), name)); err != nil {
			return err
		}
		box.uses = append(box.uses, name)
	}
	return nil
}

// layOut unpacks a tree beside the box, so that the build does not see the tree's marker file.
func (b *Builder) layOut(ctx context.Context, box *sandbox, name, tree string) (dir string, err error) {
	id, err := snapshotstore.ParseID(tree)
	if err != nil {
		return "", err
	}
	if err := b.cfg.Fetch(ctx, tree); err != nil {
		return "", err
	}
	dir = box.dir.work(name)
	return dir, b.cfg.Store.Materialise(ctx, id, dir)
}

// handOver gives a tree to the build's user, writable.
func (b *sandbox) handOver(dir string) error {
	return filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err == nil && d.Type()&fs.ModeSymlink == 0 {
			err = os.Chmod(path, info.Mode().Perm()|0o200)
		}
		if err == nil && b.uid >= 0 {
			err = os.Lchown(path, b.uid, b.uid)
		}
		return err
	})
}

// inherited are the only variables of the agent that a build sees: this machine's proxies. They change where a build
// downloads from, not what, so they are not part of its input.
var inherited = []string{"HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "http_proxy", "https_proxy", "no_proxy",
	"GOPROXY", "GONOPROXY", "GOPRIVATE", "GOSUMDB", "GONOSUMDB", "GOINSECURE",
	"NPM_CONFIG_REGISTRY", "npm_config_registry", "PIP_INDEX_URL", "SSL_CERT_FILE", "SSL_CERT_DIR"}

// env returns the whole environment of a build. It is the same on every machine. Go's flags are not inherited, because
// they change the result; without -buildvcs=false the result would depend on an installed git.
func (b *sandbox) env(req api.BuildRequest) []string {
	env := map[string]string{"PATH": searchPath, "HOME": b.seen("home"), "USER": "build", "LOGNAME": "build", "LANG": "C.UTF-8", "TMPDIR": b.tmp(),
		"CGO_ENABLED": "0", "GOFLAGS": "-buildvcs=false"}
	for _, name := range inherited {
		if v, ok := os.LookupEnv(name); ok {
			env[name] = v
		}
	}
	for k, v := range req.Env {
		env[k] = b.expand(v)
	}
	env["out"], env["src"] = b.seen("out"), b.seen("src")
	var list []string
	for _, k := range slices.Sorted(maps.Keys(env)) {
		list = append(list, k+"="+env[k])
	}
	return list
}

// searchPath is the usual six directories and that of Go's own installer.
const searchPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/usr/local/go/bin"

func (b *sandbox) expand(s string) string {
	places := []string{"${out}", b.seen("out"), "${src}", b.seen("src")}
	for _, name := range b.uses {
		places = append(places, state.PackagePlaceholder(name), b.seen(filepath.Join("uses", name)))
	}
	return strings.NewReplacer(places...).Replace(s)
}
