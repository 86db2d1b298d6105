package keeper

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
	"github.com/isonomia-mesh/isonomia/activate/net/address"
	"github.com/isonomia-mesh/isonomia/activate/net/floating"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// The versions of the protocol that this binary speaks. A keeper is not restarted when the agent is upgraded, so an
// agent keeps talking to older ones.
const (
	minVersion = 1
	maxVersion = 1
)

const (
	maxFrame     = 1 << 20 // bytes of one frame's JSON
	maxID        = 1024    // bytes of an id
	listChunk    = 256     // statuses in one frame
	maxTailLines = 1000
)

// Request operations. Never renamed, never reused.
const (
	opHello    = "hello"
	opStart    = "start"
	opStop     = "stop"
	opList     = "list"
	opWatch    = "watch"
	opTail     = "tail"
	opHeld     = "held"
	opOwner    = "owner"
	opForget   = "forget"
	opShutdown = "shutdown"
	opLease    = "lease"

	opSetAddress  = "set_address"
	opDropAddress = "drop_address"
	opAddresses   = "addresses"
	opConnections = "connections"
	opReplace     = "replace"
	opPause       = "pause"
	opCutLease    = "cut_lease"
	opExtend      = "extend"
	opUsage       = "usage"
	opCallers     = "callers"
	opMemory      = "memory"
	opMeasure     = "measure"
	opKills       = "kills"
	opArm         = "arm"
	opSetNetwork  = "set_network"
	opRedirects   = "redirects"
	opEnvironment = "environment"
)

// opProbeAge is unknown to keepers from before release cb9a0d2, and a bad request for all later ones. Agents tell them apart by it: see Client.Old.
const opProbeAge = "start_container_access"

// Error codes of the wire and the sentinels that they stand for on both sides. Never renamed, never reused.
const (
	codeBadRequest = "bad_request"
	codeUnknownOp  = "unknown_op"
	codeVersion    = "version"
	codeUnknownID  = "unknown_id"
	codeRunning    = "running"
	codeExec       = "exec"
	codeClosing    = "closing"
	codeFull       = "full"
	codeInternal   = "internal"
	codeNoLease    = "no_lease"
	codeBusy       = "busy"
	codeTaken      = "address_taken"
	codeContainer  = "container"
)

// Errors that callers branch on; errors.Is finds them on the client's side of the socket too.
var (
	ErrBadRequest = errors.New("bad request")
	ErrUnknownOp  = errors.New("operation unknown to this keeper")
	ErrVersion    = errors.New("no common protocol version")
	ErrUnknownID  = errors.New("no such start")
	ErrRunning    = errors.New("still running")
	ErrClosing    = errors.New("keeper is shutting down")
	ErrFull       = errors.New("too many starts kept")
	// ErrNoLease is the answer to a leased start while the keeper has no valid lease.
	ErrNoLease = errors.New("the node has no lease at the moment")
	// ErrAddressTaken says that another process listens on an address, and which, if that can be seen.
	ErrAddressTaken = address.ErrTaken
	// ErrNotRunning comes from the client, not from the wire: nothing answers on DIR/keeper.sock.
	ErrNotRunning = errors.New("no keeper is running")
)

var sentinels = map[string]error{
	codeBadRequest: ErrBadRequest, codeUnknownOp: ErrUnknownOp, codeVersion: ErrVersion, codeUnknownID: ErrUnknownID,
	codeRunning: ErrRunning, codeClosing: ErrClosing, codeFull: ErrFull, codeNoLease: ErrNoLease, codeTaken: ErrAddressTaken,
	codeBusy: ErrBusy, codeContainer: ErrContainer,
}

// ExecError says that the program could not be started: its Errno is that of fork, chdir or exec.
type ExecError struct {
	Path  string
	Errno syscall.Errno
}

func (e *ExecError) Error() string { return fmt.Sprintf("start %q: %v", e.Path, e.Errno) }

// Unwrap lets errors.Is(err, fs.ErrNotExist) see the errno.
func (e *ExecError) Unwrap() error { return e.Errno }

// Spec is one start of one service: everything the keeper needs, nothing to look up.
type Spec struct {
	// ID names this start, not the service: a restart has another one. 1 to 1024 bytes, opaque.
	ID string `json:"id"`
	// Argv[0] is an absolute path.
	Argv []string `json:"argv"`
	// Env is the whole environment as NAME=value; the keeper adds only ISONOMIA_INSTANCE.
	Env []string `json:"env"`
	// Dir is the absolute working directory.
	Dir string `json:"dir"`
	// User is the user to run as; nil means the keeper's own.
	User *User `json:"user,omitempty"`
	// LogDir/LogName.log gets the output. Several starts may share one log.
	LogDir  string `json:"log_dir"`
	LogName string `json:"log_name"`
	// Notify, if set, is the absolute path of a datagram socket that the keeper makes for sd_notify messages; see
	// Client.NotifyPath. Its directory must belong to the keeper's user.
	Notify string `json:"notify,omitempty"`
	// NotifyAccess says whose messages count; "": those of everybody who may write to the socket.
	NotifyAccess state.NotifyAccess `json:"notify_access,omitempty"`
	// Grace is how long processes may outlive the main one after it ended by itself, between TERM and KILL.
	Grace time.Duration `json:"grace_ns"`
	// Watchdog is how long a program that has sent WATCHDOG=1 may be silent before it counts as hung; 0: for ever.
	Watchdog time.Duration `json:"watchdog_ns,omitempty"`
	// Launch has further process attributes, such as the umask and the stop signal.
	Launch state.Launch `json:"launch,omitzero"`
	// Ports are the instance ports that the program was told to listen on, by their names. The keeper keeps them for the agent.
	Ports map[string]int `json:"ports,omitempty"`
	// Host is the host on which the sockets of Launch.Sockets listen; their numbers are in Ports.
	Host string `json:"host,omitempty"`
	// Sockets are the address paths of the ports that are Unix sockets: see types.InstanceSocket.
	Sockets map[string]string `json:"sockets,omitempty"`
	// Limits apply to all processes of the start together.
	Limits confine.Limits `json:"limits,omitzero"`
	// Reserved bytes of memory, and those of a Database, are the last that a shortage takes.
	Reserved int64 `json:"reserved,omitempty"`
	Database bool  `json:"database,omitempty"`
	// Tmp is the directory that it sees as /tmp; "": that of the machine.
	Tmp string `json:"tmp,omitempty"`
	// Root is the image that the program runs in; nil: it sees the machine's files. The program and Dir are paths in it.
	Root *confine.Root `json:"root,omitempty"`
	// Container has a runtime run the image; nil: it runs as a process.
	Container *Container `json:"container,omitempty"`
	// IDBase is set by the keeper when it gives a container its range of user ids.
	IDBase uint32 `json:"id_base,omitempty"`
	// OwnerStart is set by the keeper to the start whose namespaces a container joins. OwnerUID holds their common range of user ids.
	OwnerStart string `json:"owner_start,omitempty"`
	OwnerUID   uint32 `json:"owner_uid,omitempty"`
	// Closures are directories with store paths, which the program sees in /nix/store.
	Closures []string `json:"closures,omitempty"`
	// Names is the system whose names the program finds in /etc/hosts; "": it has the machine's file.
	Names string `json:"names,omitempty"`
	// Namespace is set by the keeper when it gives the program those names.
	Namespace confine.Namespace `json:"namespace,omitempty"`
	// Own maps port numbers that are fixed in the program to instance ports.
	Own []Own `json:"own,omitempty"`
	// System is that of the service. It decides which closed ports the processes reach.
	System string `json:"system,omitempty"`
	// Service and the key of the Instance say which routes concern a container.
	Service  string `json:"service,omitempty"`
	Instance string `json:"instance,omitempty"`
	// Closed are the service's ports that are closed at its start. What Client.SetNetwork says about them comes first.
	Closed []int `json:"closed,omitempty"`
	// ServicesOnly keeps the machine's own programs from its closed ports.
	ServicesOnly bool `json:"services_only,omitempty"`
	// Floating says that Ports are not the declared ones, and so are closed.
	Floating bool `json:"floating,omitempty"`
	// OwnNetwork exempts a program with a network namespace of its own from redirects and closed ports.
	OwnNetwork bool `json:"own_network,omitempty"`
	// Addresses are those of a container with its own network.
	Addresses state.ContainerAddresses `json:"addresses,omitzero"`
	// Leased says that the start may run only while the node has a lease. See Lease.
	Leased bool `json:"leased,omitempty"`
	// Woken is set by the keeper when it arms the start.
	Woken bool `json:"woken,omitempty"`
}

// Addresses and their status: see package address.
type (
	Address       = address.Spec
	Target        = address.Target
	AddressStatus = address.Status
	AddressUsage  = address.Usage
	Own           = address.Own
)

// User is a uid, its gid and supplementary groups.
type User struct {
	UID    uint32   `json:"uid"`
	GID    uint32   `json:"gid"`
	Groups []uint32 `json:"groups,omitempty"`
}

// State is where a start is in its life.
type State string

// The states of a start. Forgotten is only ever seen in a watch.
const (
	Running   State = "running"
	Stopping  State = "stopping" // told to end, or its main process ended and others are left
	Exited    State = "exited"   // nothing of it is left, its output is on disk, its status is kept
	Forgotten State = "forgotten"
	Armed     State = "armed" // it starts when a client connects to its address
)

// Status is what the keeper knows about one start.
type Status struct {
	ID        string        `json:"id"`
	State     State         `json:"state"`
	PID       int           `json:"pid"` // 0: it is being launched
	StartedAt time.Time     `json:"started_at"`
	Age       time.Duration `json:"age_ns"` // since the start on the monotonic clock, at the time of this status
	// Ports are those of its spec.
	Ports map[string]int `json:"ports,omitempty"`
	// Woken says that the start is or was armed.
	Woken bool `json:"woken,omitempty"`
	// Notified: it has sent something to its notify socket. Ready: READY=1 was in it. Text is its last STATUS=.
	Notified bool   `json:"notified,omitempty"`
	Ready    bool   `json:"ready,omitempty"`
	Text     string `json:"text,omitempty"`
	// Delegate is the last process that has spoken only for itself.
	Delegate Delegate `json:"delegate,omitzero"`
	// Reloading: it has sent RELOADING=1, and no READY=1 since. Hung: it sent WATCHDOG=trigger, or stopped sending WATCHDOG=1.
	Reloading bool `json:"reloading,omitempty"`
	Hung      bool `json:"hung,omitempty"`
	// Until is the Age until which it has extended its timeout with EXTEND_TIMEOUT_USEC.
	Until time.Duration `json:"until_ns,omitempty"`
	// Dropped counts output lines that are not in the log, for the rate limit or for a slow or full disk.
	Dropped uint64 `json:"dropped,omitempty"`
	// Killed says that it has lost a process for lack of memory: see Client.Kills.
	Killed bool `json:"killed,omitempty"`
	// Exit is set as soon as the main process has ended, which may be before State is Exited.
	Exit *Exit `json:"exit,omitempty"`
}

// Exit is how the main process of a start ended.
type Exit struct {
	Code   int            `json:"code"`             // exit status, -1 if it died of a signal
	Signal syscall.Signal `json:"signal,omitempty"` // 0 unless it died of one
	At     time.Time      `json:"at"`
	After  time.Duration  `json:"after_ns"` // since the start, monotonic
	// Unleased: it was told to end because the node's lease was over.
	Unleased bool `json:"unleased,omitempty"`
	// Stopped says that it was told to end.
	Stopped bool `json:"stopped,omitempty"`
	// Left says that the main process ended unasked and left other processes running.
	Left bool `json:"left,omitempty"`
	// OutOfMemory says that it has ended for lack of memory. Memory is its limit in bytes, if that was the cause.
	// Otherwise the machine was short, and Largest describes the largest consumer, if that is known.
	OutOfMemory bool   `json:"out_of_memory,omitempty"`
	Memory      int64  `json:"memory,omitempty"`
	Largest     string `json:"largest,omitempty"`
}

func (e Exit) String() string {
	if e.Unleased {
		return fmt.Sprintf("ended for lack of a lease after %s (the node's time-limited permission to run the service was not renewed)", activate.ShortDuration(e.After))
	}
	return activate.Exit{Code: e.Code, Signal: int(e.Signal), After: e.After, OutOfMemory: e.OutOfMemory, Memory: e.Memory, Largest: e.Largest}.String()
}

type request struct {
	Op    string        `json:"op"`
	Min   int           `json:"min,omitempty"`
	Max   int           `json:"max,omitempty"`
	ID    string        `json:"id,omitempty"`
	Spec  *Spec         `json:"spec,omitempty"`
	Grace time.Duration `json:"grace_ns,omitempty"`
	Lines int           `json:"lines,omitempty"`
	PID   int           `json:"pid,omitempty"`
	Lease *Lease        `json:"lease,omitempty"`
	// After is the position of held, whose ID is the path of a log.
	After logs.Position `json:"after,omitempty"`
	// Extensions are those of extend.
	Extensions Extensions `json:"extensions,omitempty"`
	// OwnGrace has a shutdown give each start the grace time of its spec, instead of Grace.
	OwnGrace bool `json:"own_grace,omitempty"`
	// Prefix limits a list to the ids that begin with it.
	Prefix string `json:"prefix,omitempty"`
	// Program is the path of the program for replace.
	Program string `json:"program,omitempty"`
	// Address is the address to set. Other operations use only its host and port.
	Address *Address `json:"address,omitempty"`
	// Part is that of set_network. All parts of a table have one ID.
	Part routingTableChunk `json:"part,omitzero"`
	// ProxySockets are those of set_proxy, by name.
	ProxySockets map[string]ProxySocket `json:"proxy_sockets,omitempty"`
	// Floating has the claims of set_floating.
	Floating floating.Claims `json:"floating,omitzero"`
}

// graceOf returns the grace time that a shutdown gives to a start.
func (r request) graceOf(s Spec) time.Duration {
	if r.OwnGrace {
		return s.Grace
	}
	return r.Grace
}

type reply struct {
	Error   *wireError `json:"error,omitempty"`
	Version int        `json:"version,omitempty"`
	PID     int        `json:"pid,omitempty"`
	Boot    string     `json:"boot,omitempty"`
	ID      string     `json:"id,omitempty"`
	Status  *Status    `json:"status,omitempty"`
	List    []Status   `json:"list,omitempty"`
	Lines   []string   `json:"lines,omitempty"`
	More    bool       `json:"more,omitempty"`
	Held    logs.Held  `json:"held,omitzero"`
	// Connections is how many a start has open.
	Connections int             `json:"connections,omitempty"`
	Addresses   []AddressStatus `json:"addresses,omitempty"`
	Usage       *AddressUsage   `json:"usage,omitempty"`
	Callers     []int           `json:"callers,omitempty"`
	Memory      int64           `json:"memory,omitempty"`
	Proxy       ProxyStatus     `json:"proxy,omitzero"`
	// Measured and Traffic answer measure.
	Measured    []Measurement         `json:"measured,omitempty"`
	Traffic     []address.PortTraffic `json:"traffic,omitempty"`
	Redirects   bool                  `json:"redirects,omitempty"`
	Environment *Environment          `json:"environment,omitempty"`
	Kills       []Kill                `json:"kills,omitempty"`
	// Floating answers set_floating.
	Floating map[netip.Addr]floating.Status `json:"floating,omitempty"`
	// LeasedUntil answers extend.
	LeasedUntil time.Duration `json:"until_ns,omitempty"`
}

type wireError struct {
	Code    string        `json:"code"`
	Message string        `json:"message"`
	Errno   syscall.Errno `json:"errno,omitempty"`
	Path    string        `json:"path,omitempty"`
}

// toWire finds the code of err; what has none is internal.
func toWire(err error) *wireError {
	var ee *ExecError
	if errors.As(err, &ee) {
		return &wireError{Code: codeExec, Message: err.Error(), Errno: ee.Errno, Path: ee.Path}
	}
	for code, s := range sentinels {
		if errors.Is(err, s) {
			return &wireError{Code: code, Message: err.Error()}
		}
	}
	return &wireError{Code: codeInternal, Message: err.Error()}
}

// fromWire restores an error from toWire, so that errors.Is and errors.As work on it.
func fromWire(w *wireError) error {
	if w.Code == codeExec {
		return &ExecError{Path: w.Path, Errno: w.Errno}
	}
	s, ok := sentinels[w.Code]
	if !ok {
		return errors.New(w.Message)
	}
	return fmt.Errorf("%w: %s", s, strings.TrimPrefix(w.Message, s.Error()+": "))
}

// readFrame reads one frame's JSON; io.EOF only between frames.
func readFrame(r io.Reader) ([]byte, error) {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(head[:])
	if n == 0 || n > maxFrame {
		return nil, fmt.Errorf("%w: frame of %d bytes", ErrBadRequest, n)
	}
	body := make([]byte, n)
	if _, err := io.ReadFull(r, body); err != nil {
		return nil, fmt.Errorf("read frame: %w", noEOF(err))
	}
	return body, nil
}

func noEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// writeFrame writes v in one Write, so that frames of a stream never interleave.
func writeFrame(w io.Writer, v any) error {
	body, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("encode frame: %w", err)
	}
	if len(body) > maxFrame {
		return fmt.Errorf("%w: frame of %d bytes", ErrBadRequest, len(body))
	}
	frame := binary.BigEndian.AppendUint32(make([]byte, 0, 4+len(body)), uint32(len(body)))
	_, err = w.Write(append(frame, body...))
	return err
}

// parseRequest decodes and checks one request. It is pure: the only place where bytes of a client are interpreted.
func parseRequest(body []byte) (request, error) {
	var r request
	if err := json.Unmarshal(body, &r); err != nil {
		return request{}, fmt.Errorf("%w: %w", ErrBadRequest, err)
	}
	if len(r.ID) > maxID || r.Grace < 0 || r.Lines < 0 || r.PID < 0 {
		return request{}, fmt.Errorf("%w: a value of %q is out of range", ErrBadRequest, r.Op)
	}
	switch r.Op {
	case opHello, opList, opWatch, opShutdown, opAddresses, opCallers, opMeasure, opKills, opRedirects, opSetProxy, opProxy, opSetFloating:
	case opStop, opForget, opTail, opHeld, opConnections, opPause, opMemory, opEnvironment, opSetNetwork:
		if r.ID == "" {
			return request{}, fmt.Errorf("%w: %s without an id", ErrBadRequest, r.Op)
		}
	case opReplace:
		if !filepath.IsAbs(r.Program) {
			return request{}, fmt.Errorf("%w: replace by %.80q", ErrBadRequest, r.Program)
		}
	case opExtend:
		if err := r.Extensions.check(); err != nil {
			return request{}, err
		}
	case opLease, opCutLease:
		if r.Lease == nil {
			return request{}, fmt.Errorf("%w: %s without one", ErrBadRequest, r.Op)
		}
	case opSetAddress, opDropAddress, opUsage:
		if r.Address == nil {
			return request{}, fmt.Errorf("%w: %s without one", ErrBadRequest, r.Op)
		}
		if err := r.Address.Check(); err != nil {
			return request{}, fmt.Errorf("%w: %w", ErrBadRequest, err)
		}
	case opOwner:
		if r.PID == 0 {
			return request{}, fmt.Errorf("%w: the request for a process's owner has no pid", ErrBadRequest)
		}
	case opProbeAge:
		return request{}, ErrBadRequest
	case opStart, opArm:
		if r.Spec == nil {
			return request{}, fmt.Errorf("%w: the start request has no specification", ErrBadRequest)
		}
		if err := r.Spec.check(); err != nil {
			return request{}, err
		}
	default:
		return request{}, fmt.Errorf("%w: %.40q (the keeper process is probably from an older Isonomia release than the agent)", ErrUnknownOp, r.Op)
	}
	r.Lines = min(r.Lines, maxTailLines)
	return r, nil
}

// check returns an error if the spec is invalid. The client calls it too, because JSON would silently replace bytes that are not UTF-8.
func (s *Spec) check() error {
	bad := func(format string, a ...any) error {
		return fmt.Errorf("%w: start: "+format, append([]any{ErrBadRequest}, a...)...)
	}
	if s.ID == "" || len(s.ID) > maxID || !plain(s.ID) {
		return bad("id %.40q", s.ID)
	}
	if len(s.Argv) == 0 || !filepath.IsAbs(s.Argv[0]) {
		return bad("the program's path is not absolute")
	}
	if !filepath.IsAbs(s.Dir) || !filepath.IsAbs(s.LogDir) || s.Notify != "" && !filepath.IsAbs(s.Notify) {
		return bad("the working directory, the log directory or the notify socket is not an absolute path")
	}
	if s.LogName == "" || len(s.LogName) > 200 || s.LogName[0] == '.' || strings.ContainsAny(s.LogName, "/\n") {
		return bad("log name %.40q", s.LogName)
	}
	if s.Names != "" && !state.ValidSystem(s.Names) {
		return bad("invalid system name %.40q", s.Names)
	}
	if s.Grace < 0 {
		return bad("grace %v", s.Grace)
	}
	if s.Tmp != "" && !filepath.IsAbs(s.Tmp) || min(s.Limits.Memory, s.Limits.CPU, s.Limits.Tasks, s.Limits.File) < 0 {
		return bad("limits %+v, tmp %.80q", s.Limits, s.Tmp)
	}
	if r := s.Root; r != nil && !(filepath.IsAbs(r.Files) && filepath.IsAbs(r.Work) && filepath.IsAbs(r.Tmp) && (r.Layer == "" || filepath.IsAbs(r.Layer))) {
		return bad("a path of the service's image is not absolute")
	}
	if s.Launch.Container.Enabled != (s.Container != nil) || s.Container != nil && (s.Root == nil || s.User == nil || s.User.UID == 0 || s.User.GID == 0) {
		return bad("a container needs an image, and a user other than root")
	}
	for _, p := range s.Own {
		if min(p.Says, p.Gets) < 1 || max(p.Says, p.Gets) > 65535 {
			return bad("port %d for port %d", p.Gets, p.Says)
		}
	}
	if s.Launch.Umask != "" && s.umask() < 0 {
		return bad("umask %.40q", s.Launch.Umask)
	}
	for name := range strings.FieldsSeq(s.Launch.Capabilities) {
		if !slices.Contains(rights.Capabilities, name) || s.User == nil {
			return bad("capability %.40q is not known, or the agent is not root", name)
		}
	}
	if s.stopSignal() == 0 {
		return bad("stop signal %.40q", s.Launch.StopSignal)
	}
	for _, e := range s.Env {
		if name, _, ok := strings.Cut(e, "="); !ok || name == "" {
			return bad("environment entry %.40q", e)
		}
	}
	for _, list := range [][]string{s.Argv, s.Env, {s.Dir, s.LogDir, s.LogName, s.Notify, s.Tmp}} {
		for _, v := range list {
			if !plain(v) {
				return bad("%.40q has a zero byte or is not UTF-8", v)
			}
		}
	}
	return nil
}

func plain(s string) bool { return utf8.ValidString(s) && strings.IndexByte(s, 0) < 0 }

// stopSignal returns the signal that stops the main process; 0 if there is no signal of that name.
func (s *Spec) stopSignal() syscall.Signal {
	return syscall.Signal(types.SignalNumber(cmp.Or(s.Launch.StopSignal, "SIGTERM")))
}

// umask returns the mask as a number; -1 if the specification has none.
func (s Spec) umask() int {
	n, err := strconv.ParseUint(s.Launch.Umask, 8, 16)
	if err != nil {
		return -1
	}
	return int(n)
}
