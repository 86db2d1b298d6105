package statetest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
)

// changing are the system calls that change something, as strace names them.
const changing = "?rename,?renameat,?renameat2,?unlink,?unlinkat,?rmdir,?mkdir,?mkdirat,?link,?linkat,?symlink,?symlinkat,?mknodat,?truncate,?ftruncate,?fallocate," +
	"?write,?pwrite64,?writev,?pwritev,?sendto,?sendmsg,?copy_file_range,?fsync,?fdatasync,?syncfs,?chmod,?fchmod,?fchmodat,?chown,?lchown,?fchown,?fchownat," +
	"?setxattr,?lsetxattr,?fsetxattr,?utimensat"

const fewestFaults = 3

const loadEnv = "ISONOMIA_TEST_LOAD" // names the file of an order

// order is a load for a process of its own.
type order struct {
	Marks    string
	Instance activate.Instance
	Payload  activate.Payload
}

var loads bool // whether this test binary has called Loads

// Loads lets a test binary act as the child process that runs a load for Interrupt. Call it from an init function, so
// that the load runs on the first thread, which strace follows.
func Loads(open func(marks string) activate.Stateful) {
	loads = true
	path := os.Getenv(loadEnv)
	if path == "" {
		return
	}
	_ = os.Unsetenv(loadEnv)
	runtime.LockOSThread()
	var o order
	b, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(b, &o)
	}
	if err == nil {
		err = open(o.Marks).Load(context.Background(), o.Instance, o.Payload)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// fault is one way to interrupt a load. It is injected at the agent's nth system call, or it kills the agent or one of
// its programs after some time.
type fault struct {
	how     string // as strace injects it; "": a death after some time
	call    string // its name: strace counts each kind by itself
	n       int    // which of these; 1 is the first
	program int    // which program is killed, as they start: 1 is the first; 0: the agent
	after   time.Duration
}

func (f fault) String() string {
	switch {
	case f.how != "":
		return fmt.Sprintf("%s at %s number %d", f.how, f.call, f.n)
	case f.program > 0:
		return fmt.Sprintf("program %d killed after %v", f.program, f.after)
	}
	return fmt.Sprintf("killed after %v", f.after)
}

// interrupted is a state that is replaced again and again, by loads that are interrupted.
type interrupted struct {
	*testing.T
	s       Subject
	marks   string
	states  [2]activate.Payload // two that it can have
	records [2][]string
	has     int // which of them it has
	struck  int // faults that met their load
}

// Interrupt tests loads that are interrupted. Afterwards the old or the new state must be complete, and possible to
// start, replace and delete. first is one of the two states. It tries three faults. With ISONOMIA_SOAK it tries all,
// for at most three minutes or ISONOMIA_SOAK_FOR.
func Interrupt(t *testing.T, s Subject, first activate.Payload) {
	t.Helper()
	ctx := t.Context()
	if !loads {
		return
	}
	i := &interrupted{T: t, s: s, marks: t.TempDir()}
	i.must("load", s.New(i.marks).Load(ctx, s.In, first))
	for n := range i.states {
		i.start(ctx)
		if n == 1 {
			i.must("write", errors.Join(s.Write(ctx, "new"), s.Grow(ctx)))
		}
		i.records[n] = i.stop(ctx)
		p, err := s.New(i.marks).Dump(ctx, i.s.In, t.TempDir(), true)
		i.must("dump", err)
		i.states[n], i.has = keep(t, p, filepath.Join(t.TempDir(), "kept")), n
	}
	seed := firstSeed(t)
	t.Logf("ISONOMIA_SEED=%d", seed)
	random := rand.New(rand.NewPCG(seed, 2))
	all := i.faults(ctx, random)
	random.Shuffle(len(all), func(a, b int) { all[a], all[b] = all[b], all[a] })
	end := soakUntil(t)
	soak := !end.IsZero()
	done := 0
	for _, f := range all {
		if done >= fewestFaults && time.Now().After(end) {
			break
		}
		if f.how == "" || soak || random.IntN(2) == 0 {
			i.tidy(ctx)
		}
		i.one(ctx, f, random.IntN(2) == 0)
		done++
	}
	t.Logf("%d of %d faults were tried in time, and %d met their load", done, len(all), i.struck)
	if soak && i.struck < done/2 {
		t.Error("most faults came too late")
	}
	i.must("delete", s.New(i.marks).Delete(ctx, i.s.In))
	Gone(t, i.s.In)
	if list, err := s.New(i.marks).Garbage(ctx); err != nil || len(list) > 0 {
		t.Fatalf("after a deletion there is garbage: %+v, %v", list, err)
	}
}

// faults are all that a load can meet. The agent dies, and its disk fails, at each call that changes something. Each program is
// killed soon after its start and later. The agent also dies at some other times.
func (i *interrupted) faults(ctx context.Context, random *rand.Rand) (all []fault) {
	i.Helper()
	calls := i.calls(ctx)
	for _, how := range []string{"signal=KILL", "error=EIO"} {
		for _, n := range distinct(calls, random) {
			f := fault{how: how}
			f.call, _, _ = strings.Cut(calls[n], "(")
			for _, earlier := range calls[:n+1] {
				if strings.HasPrefix(earlier, f.call+"(") {
					f.n++
				}
			}
			all = append(all, f)
		}
	}
	programs, took := i.programs(ctx)
	for n := range programs {
		for range 3 { // most last some 20 ms
			all = append(all, fault{program: n + 1, after: time.Duration(random.ExpFloat64() * float64(10*time.Millisecond))})
		}
	}
	for range 30 {
		all = append(all, fault{after: time.Duration(random.Int64N(int64(took)))})
	}
	i.Logf("%d faults: a load makes %d calls and runs %d programs in %v", len(all), len(calls), programs, took.Round(time.Millisecond))
	return all
}

func (i *interrupted) must(what string, err error) {
	i.Helper()
	if err != nil {
		i.Fatalf("%s: %v", what, err)
	}
}

func (i *interrupted) start(ctx context.Context) {
	i.Helper()
	i.s.In.Attempt++
	i.must("start", i.s.New(i.marks).Start(ctx, i.s.In))
}

// stop returns what there was to be read.
func (i *interrupted) stop(ctx context.Context) []string {
	i.Helper()
	records, err := i.s.Read(ctx)
	i.must("read", err)
	i.must("stop", i.s.New(i.marks).Stop(ctx, i.s.In))
	return records
}

// tidy forgets what was replaced, as gc does: else a server has it still, and nothing is loaded.
func (i *interrupted) tidy(ctx context.Context) {
	if m, ok := i.s.New(i.marks).(activate.Tidier); ok {
		i.must("tidy", m.Tidy(ctx, i.s.In))
	}
}

// load is a load of the other state, in a process of its own, under strace with such options if there are any. meanwhile may do something to it.
func (i *interrupted) load(ctx context.Context, meanwhile func(pid int), options ...string) (said []byte, err error) {
	i.Helper()
	dir := i.TempDir()
	b, err := json.Marshal(order{i.marks, i.s.In, keep(i.T, i.states[1-i.has], filepath.Join(dir, "payload"))})
	i.must("order", errors.Join(err, os.WriteFile(filepath.Join(dir, "order"), b, 0o600)))
	self, err := os.Executable()
	i.must("order", err)
	args := []string{self}
	if len(options) > 0 {
		args = slices.Concat([]string{Need(i.T, "strace"), "-o", filepath.Join(dir, "log"), "-e", "trace=" + changing}, options, args)
	}
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env = append(os.Environ(), loadEnv+"="+filepath.Join(dir, "order"))
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	i.must("load", cmd.Start())
	if meanwhile != nil {
		meanwhile(cmd.Process.Pid)
	}
	err = cmd.Wait()
	said, _ = os.ReadFile(filepath.Join(dir, "log"))
	if err != nil {
		err = fmt.Errorf("%w: %s", err, out.Bytes())
	}
	return said, err
}

// calls returns the modifying system calls of a complete load, in order, as strace shows them.
func (i *interrupted) calls(ctx context.Context) (calls []string) {
	i.Helper()
	i.tidy(ctx)
	said, err := i.load(ctx, nil, "-qq", "-y", "-e", "signal=none")
	i.must("load", err)
	i.has = 1 - i.has
	return strings.Split(strings.TrimSuffix(string(said), "\n"), "\n")
}

var (
	tracedPath = regexp.MustCompile(`[<"](/[^>"]*)/`)
	anyNumber  = regexp.MustCompile(`[0-9a-f]{6,}|[0-9]+`)
)

// distinct returns the numbers of calls that differ. Of those that do the same to files of one directory there are the first, the
// last and one between. A tree of a thousand files is no thousand cases. A write to a new process counts each time, for each is
// another step.
func distinct(calls []string, random *rand.Rand) (some []int) {
	alike := map[string][]int{}
	for n, call := range calls {
		name, args, _ := strings.Cut(call, "(")
		for _, path := range tracedPath.FindAllStringSubmatch(args, -1) {
			if strings.HasPrefix(path[1], "/proc/") {
				name += path[1]
			} else {
				name += anyNumber.ReplaceAllString(path[1], "#")
			}
		}
		alike[name] = append(alike[name], n)
	}
	for _, group := range alike {
		if last := len(group) - 1; last > 1 {
			group = []int{group[0], group[1+random.IntN(last-1)], group[last]}
		}
		some = append(some, group...)
	}
	slices.Sort(some)
	return some
}

// eachProgram calls started for each child of process pid, until that process ends or started returns true.
func eachProgram(pid int, started func(nth, pid int) (enough bool)) {
	seen := map[string]bool{}
	for ; ; time.Sleep(200 * time.Microsecond) {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if _, state, _ := bytes.Cut(stat, []byte(") ")); err != nil || bytes.HasPrefix(state, []byte("Z")) {
			return
		}
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
		for _, thread := range threads {
			children, _ := os.ReadFile(thread)
			for _, child := range strings.Fields(string(children)) {
				if seen[child] {
					continue
				}
				seen[child] = true
				if n, err := strconv.Atoi(child); err == nil && started(len(seen), n) {
					return
				}
			}
		}
	}
}

// programs returns how many programs a load runs that comes to its end, and how long it takes.
func (i *interrupted) programs(ctx context.Context) (count int, took time.Duration) {
	i.Helper()
	i.tidy(ctx)
	began := time.Now()
	_, err := i.load(ctx, func(pid int) {
		eachProgram(pid, func(nth, _ int) bool { count = nth; return false })
	})
	i.must("load", err)
	i.has = 1 - i.has
	return count, time.Since(began)
}

func (i *interrupted) one(ctx context.Context, f fault, again bool) {
	i.Helper()
	var options []string
	var meanwhile func(pid int)
	switch {
	case f.how != "":
		options = []string{"-e", fmt.Sprintf("inject=%s:%s:when=%d", f.call, f.how, f.n)}
	case f.program > 0:
		meanwhile = func(pid int) {
			eachProgram(pid, func(nth, program int) bool {
				if nth == f.program {
					time.Sleep(f.after)
					_ = syscall.Kill(program, syscall.SIGKILL) // it may have ended
				}
				return nth == f.program
			})
		}
	default:
		meanwhile = func(pid int) {
			time.Sleep(f.after)
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
	said, failed := i.load(ctx, meanwhile, options...)
	if failed != nil || bytes.Contains(said, []byte("(INJECTED)")) {
		i.struck++
	}
	if again { // an agent that was restoring goes on with that
		i.must(fmt.Sprintf("%v (%v): load again", f, failed), i.s.New(i.marks).Load(ctx, i.s.In, keep(i.T, i.states[1-i.has], filepath.Join(i.TempDir(), "payload"))))
	}
	i.s.In.Attempt++
	i.must(fmt.Sprintf("%v (%v): start", f, failed), i.s.New(i.marks).Start(ctx, i.s.In))
	got := i.stop(ctx)
	is := slices.IndexFunc(i.records[:], func(r []string) bool { return slices.Equal(r, got) })
	if is < 0 || (again || failed == nil) && is == i.has {
		i.Fatalf("%v (%v), loaded again: %v: it had state %d of %q, and has %q", f, failed, again, i.has, i.records, got)
	}
	p, err := i.s.New(i.marks).Dump(ctx, i.s.In, i.TempDir(), true)
	i.must("dump", err)
	i.must(fmt.Sprintf("%v (%v): state %d", f, failed, is), activate.CompareFacts(i.states[is].Facts, p.Facts))
	if i.states[is].Facts == nil {
		same(i.T, f.String(), Tree(i.T, i.states[is].Dir), Tree(i.T, p.Dir), i.states[is], p)
	}
	i.has = is
}
