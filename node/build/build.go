// Package build turns source trees into packages, in a sandbox on this node.
//
// A build is identified by its input: a digest of the source tree, the build block, the platform and the Isonomia
// system. State maps inputs to outputs, and the first output wins. So an unchanged source is never built again,
// whichever node deploys it.
//
// Systems may belong to people who do not trust each other. So a build's cache and output are used only by its own
// system.
//
//	DIR/build/work             of the build under way
//	DIR/build/caches/SYSTEM    HOME of the builds of a system, which stays
package build

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/chores"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

const (
	defaultTimeout = 10 * time.Minute
	minTimeout     = time.Second
	maxTimeout     = 2 * time.Hour
	maxWords       = 128 << 10 // bytes of command and environment together: execve takes no more in one piece
)

// Replica is this node's copy of State, and the way to change it.
type Replica interface {
	State() *state.State
	Read(context.Context) (*state.State, error) // State as new as the leader's
	Propose(context.Context, ...state.Command) ([]state.Result, error)
}

// Config is what a Builder needs.
type Config struct {
	Dir     string             // the data directory, which no build can see
	Node    string             // this node's id
	Key     ed25519.PrivateKey // this node's key, which signs the records of its builds
	Replica Replica
	Store   *snapshotstore.Store
	Fetch   func(ctx context.Context, tree string) error                 // brings a tree into Store, from whichever node has it
	Hold    func(ctx context.Context, node string, trees []string) error // has another node keep trees
	Chores  *chores.Set
	Peers   *rpc.Client
	Emit    func(api.Event)
	Log     *slog.Logger
}

// Builder builds one source at a time: builds share a path, and a user.
type Builder struct {
	cfg  Config
	dir  paths
	slot chan struct{} // capacity 1, taken by the running build

	// Guarded by slot.
	limits limits
	mode   isolation // the best that this machine allows; 0 before the first build
}

// New returns a Builder, and removes what an unfinished build has left.
func New(cfg Config) *Builder {
	b := &Builder{cfg: cfg, dir: paths(cfg.Dir), slot: make(chan struct{}, 1)}
	if err := durable.RemoveAll(b.dir.work()); err != nil {
		cfg.Log.Warn("cannot remove the files of an unfinished build", "err", err)
	}
	return b
}

// take waits for the slot. waiting is called if another build has it.
func (b *Builder) take(ctx context.Context, waiting func()) (release func(), err error) {
	select {
	case b.slot <- struct{}{}:
		return func() { <-b.slot }, nil
	default:
		waiting()
	}
	select {
	case b.slot <- struct{}{}:
		return func() { <-b.slot }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// inputOf returns the digest of everything that a build depends on.
func inputOf(req api.BuildRequest) string {
	owner := system(req)
	if owner == api.DefaultSystem {
		owner = "" // as in releases in which all systems shared their builds
	}
	sum := sha256.Sum256(encode(struct {
		Sandbox        int
		Source, System string
		Command        []string
		Env            map[string]string
		For            string            `json:",omitempty"` // the isonomia system, unless it is the default one
		Network        bool              `json:",omitempty"`
		Uses           map[string]string `json:",omitempty"`
	}{sandboxVersion, req.Source, cmp.Or(req.For, runtime.GOOS+"/"+runtime.GOARCH), req.Command, req.Env, owner, req.Network, req.Uses}))
	return hex.EncodeToString(sum[:])
}

// system returns the Isonomia system that a build is for.
func system(req api.BuildRequest) string { return cmp.Or(req.System, api.DefaultSystem) }

func encode(v any) []byte {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		panic("build: value does not encode: " + err.Error()) // plain data
	}
	return b
}

// Check validates a request, and fills in the default timeout.
func Check(req *api.BuildRequest) error {
	req.Timeout = cmp.Or(req.Timeout, defaultTimeout)
	if !state.ValidSystem(system(*req)) {
		return &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("%q is not a valid system name", req.System)}
	}
	if _, err := snapshotstore.ParseID(req.Source); err != nil {
		return &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("source %q is not a tree id", req.Source)}
	}
	for name, tree := range req.Uses {
		if _, err := snapshotstore.ParseID(tree); err != nil || !state.ValidName(name) {
			return &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("the build cannot use package %q: %q is not a tree id", name, tree)}
		}
	}
	if len(req.Command) == 0 || req.Command[0] == "" || req.Timeout < minTimeout || req.Timeout > maxTimeout {
		return &api.Error{Code: api.CodeUsage, Message: "a build needs a command, and a timeout between 1 s and 2 h"}
	}
	return checkWords(*req)
}

// checkWords refuses a command that the kernel would refuse.
func checkWords(req api.BuildRequest) error {
	size := 0
	words := append([]string(nil), req.Command...)
	for name, value := range req.Env {
		if name == "" || strings.Contains(name, "=") {
			return &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("%q is not a valid name for an environment variable of the build", name)}
		}
		words = append(words, name+"="+value)
	}
	for _, w := range words {
		size += len(w) + 1
		if strings.ContainsRune(w, 0) {
			return &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("the build's command or environment has a zero byte in it: %q", w)}
		}
	}
	if size > maxWords {
		return &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("the build's command and environment are longer than %d KiB", maxWords>>10)}
	}
	return nil
}

// Build returns the package for a request: the recorded one if some node has it, else a new one. It passes the build's
// output to send. If send is slow, lines are dropped, so that the build is not blocked.
func (b *Builder) Build(ctx context.Context, req api.BuildRequest, send func(line string) error) (api.BuildEvent, error) {
	log := newOutput(send)
	defer log.close()
	return b.build(ctx, req, log.add)
}

func (b *Builder) build(ctx context.Context, req api.BuildRequest, log func(string)) (api.BuildEvent, error) {
	if out, _ := b.known(ctx, b.cfg.Replica.State(), inputOf(req), req); out != "" {
		return api.BuildEvent{Output: out, Cached: true}, nil
	}
	if req.Here && cmp.Or(req.For, b.own()) == b.own() {
		return b.here(ctx, req, log)
	}
	return b.place(ctx, req, log)
}

// here runs a build on this node.
func (b *Builder) here(ctx context.Context, req api.BuildRequest, log func(string)) (api.BuildEvent, error) {
	input := inputOf(req)
	release, err := b.take(ctx, func() { log("waiting for another build on this node") })
	if err != nil {
		return api.BuildEvent{}, err
	}
	defer release()
	out, unusable := b.known(ctx, b.newestState(ctx), input, req)
	if out != "" { // built while this one waited, or on another node a moment ago
		return api.BuildEvent{Output: out, Cached: true}, nil
	}
	if unusable != nil {
		log("building again: " + unusable.Error())
	}
	start := time.Now()
	tree, err := b.run(ctx, req, log)
	if err != nil {
		why := err.Error()
		if failed, ours := errors.AsType[*failure](err); ours {
			why, err = "build: "+failed.why, failed.Unwrap()
		}
		b.emit(req, "failed: "+why)
		return api.BuildEvent{}, err
	}
	b.emit(req, fmt.Sprintf("built %.12s in %.1f s", tree, time.Since(start).Seconds()))
	s := b.cfg.Replica.State()
	if s.Nodes.At(b.cfg.Node).Role() == state.RoleWorker { // a worker's package serves only the deployment that asked for it
		return api.BuildEvent{Output: tree}, nil
	}
	return b.record(ctx, state.RecordBuild{Replace: req.Rebuild || unusable != nil,
		Build: sign(s, b.cfg.Key, state.BuildRecord{Input: input, Output: tree, At: time.Now().UTC(), Origin: b.cfg.Node})})
}

// newestState is the leader's State if that can be had soon, else this node's own.
func (b *Builder) newestState(ctx context.Context) *state.State {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	s, err := b.cfg.Replica.Read(ctx)
	if err != nil {
		return b.cfg.Replica.State()
	}
	return s
}

func (b *Builder) emit(req api.BuildRequest, message string) {
	b.cfg.Emit(api.Event{Kind: "build", System: system(req), Service: req.Service, Message: message})
}

// record stores the output in State. If another node was first, its output counts, and is fetched.
func (b *Builder) record(ctx context.Context, c state.RecordBuild) (api.BuildEvent, error) {
	proposing, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	res, err := b.cfg.Replica.Propose(proposing, c)
	if err == nil {
		err = res[0].Err()
	}
	if err != nil {
		return api.BuildEvent{}, err
	}
	return api.BuildEvent{Output: res[0].Value}, b.cfg.Fetch(ctx, res[0].Value)
}

// known returns the output that State has for an input, once it is on this node; else "". The error says why a record cannot be used. Then the source
// is built again, and the new record replaces that one.
func (b *Builder) known(ctx context.Context, s *state.State, input string, req api.BuildRequest) (out string, unusable error) {
	has, known := s.Builds.Get(input)
	if !known || req.Rebuild {
		return "", nil
	}
	if err := checkRecord(s, system(req), has); err != nil {
		return "", err
	}
	if err := b.cfg.Fetch(ctx, has.Output); err != nil {
		return "", fmt.Errorf("no node has the package of the last build: %w", err)
	}
	return has.Output, nil
}

// run builds, and returns the resulting tree in the store.
func (b *Builder) run(ctx context.Context, req api.BuildRequest, log func(string)) (string, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, req.Timeout, errTimeout)
	defer cancel()
	tree, err := b.runInSandbox(ctx, req, log)
	if err == nil {
		return tree, nil
	}
	switch cause := context.Cause(ctx); {
	case errors.Is(cause, errTimeout):
		late := &failure{why: fmt.Sprintf("the build took longer than its timeout of %v", req.Timeout)}
		if failed, ours := errors.AsType[*failure](err); ours {
			late.last = failed.last
		}
		return "", late
	case cause != nil:
		return "", cause
	}
	return "", err
}

func (b *Builder) runInSandbox(ctx context.Context, req api.BuildRequest, log func(string)) (string, error) {
	box, err := b.newSandbox(ctx, system(req), log)
	if err != nil {
		return "", err
	}
	defer func() {
		if err := box.remove(); err != nil {
			b.cfg.Log.Warn("cannot remove the build directory", "err", err)
		}
	}()
	box.network = req.Network
	if err := b.fill(ctx, box, req); err != nil {
		return "", err
	}
	if err := b.runAsChore(ctx, box, req, log); err != nil {
		return "", err
	}
	if err := box.relocate(); err != nil {
		return "", &failure{why: err.Error()}
	}
	info, err := b.cfg.Store.PutTree(ctx, box.host("out"))
	if err != nil {
		return "", &failure{why: "the build's output cannot be stored as a package: " + err.Error()}
	}
	if info.Files == 0 {
		return "", &failure{why: "the build wrote no file to ${out}"}
	}
	return info.Root.String(), nil
}

func (b *Builder) runAsChore(ctx context.Context, box *sandbox, req api.BuildRequest, log func(string)) (err error) {
	lack := b.cfg.Chores.Run(ctx, health.Consumer{Work: health.BuildWork, System: system(req), Service: req.Service}, func(ctx context.Context) bool {
		err = box.run(ctx, req, log)
		return err == nil
	})
	if failed, ours := errors.AsType[*failure](err); ours && lack != nil {
		failed.why += ": " + lack.Error()
		failed.hint = "A build can use only the memory that the node's services leave free. Add swap or memory, or build elsewhere and deploy the result."
	}
	return err
}

var errTimeout = errors.New("the build took longer than its timeout")

// failure is a build that failed by its own fault, with the end of its output.
type failure struct {
	why  string
	last []string
	hint string
}

func (e *failure) Error() string {
	if len(e.last) == 0 {
		return e.why
	}
	return e.why + "; its last lines:\n  " + strings.Join(e.last, "\n  ")
}

// Unwrap returns the failure as the API reports it.
func (e *failure) Unwrap() error {
	return &api.Error{Code: api.CodeBuildFailed, Message: "build: " + e.Error(), Hint: e.hint}
}

// output passes lines on without ever holding up the build: a client that reads too slowly misses lines, and is told how
// many.
type output struct {
	lines   chan string
	done    chan struct{}
	mu      sync.Mutex // guards dropped
	dropped int
}

const maxQueue = 4096 // lines

func newOutput(send func(string) error) *output {
	l := &output{lines: make(chan string, maxQueue), done: make(chan struct{})}
	go func() {
		defer close(l.done)
		var err error
		for line := range l.lines {
			if err == nil { // once the client is gone the rest is let go
				err = send(line)
			}
		}
		if n := l.missed(); err == nil && n > 0 {
			_ = send(fmt.Sprintf("(%d lines not shown)", n))
		}
	}()
	return l
}

func (l *output) add(line string) {
	select {
	case l.lines <- line:
		return
	default:
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dropped++
}

func (l *output) missed() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.dropped
}

// close returns when everything was sent.
func (l *output) close() {
	close(l.lines)
	<-l.done
}
