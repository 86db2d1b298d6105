package logship

import (
	"bufio"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/logging"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
)

var webLog = Log{System: "shop", Name: "web"}

// site is a node with one log, and a receiver that the test starts.
type site struct {
	t       *testing.T
	dir     string
	allowed rights.Allowed
	shipper *Shipper
	written int

	mu       sync.Mutex // guards received
	received []string
}

func newSite(t *testing.T) *site {
	t.Parallel()
	dir, err := filepath.EvalSymlinks(t.TempDir())
	testkit.Check(t, err)
	return &site{t: t, dir: dir, allowed: rights.Allowed{Paths: []string{dir}}}
}

func (s *site) startAgent() {
	s.shipper = New(Config{Dir: s.dir, Allowed: func() rights.Allowed { return s.allowed }, IsOfCluster: func(netip.Addr) bool { return false },
		AskKeeper: func(string, logs.Position) logs.Held { return logs.Held{} }, Warn: func(_, _, _ string) {}, Log: slog.New(slog.DiscardHandler)})
	s.t.Cleanup(s.shipper.Close)
	s.shipper.Resume()
}

func (s *site) deploy(address string) {
	s.shipper.Update(map[Log]Order{webLog: {Service: "web", Origin: logging.Origin{Project: "shop", Service: "web", Node: "n1"},
		Logging: state.Logging{Driver: state.LogSyslog, Options: "syslog-address=" + address}}})
}

func (s *site) socket() string  { return filepath.Join(s.dir, "s") }
func (s *site) logPath() string { return logs.Path(filepath.Join(s.dir, webLog.System), webLog.Name) }

func (s *site) listen(network, address string) net.Listener {
	l, err := net.Listen(network, address)
	testkit.Check(s.t, err)
	s.t.Cleanup(func() { l.Close() })
	return l
}

func (s *site) serve(l net.Listener) {
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			in := bufio.NewScanner(conn)
			for in.Buffer(nil, 1<<20); in.Scan(); {
				_, text, _ := strings.Cut(in.Text(), "]: ")
				s.mu.Lock()
				s.received = append(s.received, text)
				s.mu.Unlock()
			}
			conn.Close()
		}
	}()
}

func (s *site) append(records []byte) {
	testkit.Check(s.t, os.MkdirAll(filepath.Dir(s.logPath()), 0o755))
	f, err := os.OpenFile(s.logPath(), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	testkit.Check(s.t, err)
	defer f.Close()
	_, err = f.Write(records)
	testkit.Check(s.t, err)
}

// write appends numbered lines that all have the same time.
func (s *site) write(count int) (texts []string) {
	var records []byte
	now := time.Now()
	for range count {
		s.written++
		texts = append(texts, fmt.Sprint("line ", s.written))
		records = logs.Append(records, now, 'o', false, texts[len(texts)-1])
	}
	s.append(records)
	return texts
}

func (s *site) rotate() {
	for i := 7; i >= 1; i-- {
		_ = os.Rename(logs.Rotated(s.logPath(), i-1), logs.Rotated(s.logPath(), i)) // the older files do not exist at first
	}
}

func (s *site) await(what string, holds func() bool) {
	s.t.Helper()
	if !wait.Retry(s.t.Context(), time.Minute, 5*time.Millisecond, holds) {
		s.t.Fatalf("never: %s; the report is %+v, and %d lines have arrived", what, s.shipper.Reports()[webLog], len(s.lines()))
	}
}

func (s *site) lines() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.received)
}

func (s *site) expect(want []string) {
	s.t.Helper()
	s.await("the last line arrives", func() bool { return slices.Contains(s.lines(), want[len(want)-1]) })
	if got := s.lines(); !slices.Equal(got, want) {
		s.t.Fatalf("received %d lines, want %d: %.300q", len(got), len(want), strings.Join(got, "|"))
	}
}

func TestEachLineArrivesOnceAcrossOutagesAndRestarts(t *testing.T) {
	s := newSite(t)
	s.append(logs.Append(nil, time.Now().Add(time.Hour), 'o', false, "from before the driver was set"))
	s.startAgent()
	s.deploy("unix://" + s.socket() + "-mistyped")
	want := s.write(10_000)
	s.deploy("unix://" + s.socket())
	s.serve(s.listen("unix", s.socket()))
	s.expect(want)

	s.shipper.Close()
	want = append(want, s.write(3)...)
	s.rotate()
	long := strings.Repeat("x", logs.MaxLine)
	s.append(logs.Append(logs.Append(nil, time.Now(), 'o', true, long), time.Now(), 'e', false, "between"))
	s.rotate()
	s.append(logs.Append(nil, time.Now(), 'o', false, "end"))
	want = append(want, "between", long+"end")
	s.startAgent()
	s.shipper.Update(nil) // the service was removed meanwhile
	s.expect(want)
}

func TestLinesThatRotationDeletesAreCounted(t *testing.T) {
	s := newSite(t)
	s.startAgent()
	s.deploy("unix://" + s.socket())
	stalled := s.listen("unix", s.socket())
	cursor := logs.NewCursor(s.logPath(), 0)
	defer cursor.Close()
	var last []string
	for range 12 {
		s.rotate()
		last = s.write(5000)
		testkit.Check(t, cursor.Refresh())
	}
	if missed := cursor.TakeMissed(); missed != (logs.Missed{Lines: 4 * 5000}) {
		t.Errorf("a cursor that has seen every file has missed %+v", missed)
	}
	s.await("a loss is reported", func() bool { return strings.Contains(s.shipper.Reports()[webLog].Trouble, "dropped") })
	s.serve(stalled)
	s.await("the last line arrives", func() bool { return slices.Contains(s.lines(), last[len(last)-1]) })
	if !slices.ContainsFunc(s.lines(), func(l string) bool { return strings.HasPrefix(l, lossPrefix) }) || s.shipper.Reports()[webLog].Dropped == 0 {
		t.Errorf("the receiver was not told of the loss, or it was not counted: %+v", s.shipper.Reports()[webLog])
	}
}

func TestLinesOfASuccessorWithoutADriverStayOnTheNode(t *testing.T) {
	s := newSite(t)
	s.startAgent()
	s.deploy("unix://" + s.socket())
	want := s.write(2)
	s.shipper.Update(map[Log]Order{webLog: {Service: "web"}})
	s.append(logs.Append(nil, time.Now().Add(-time.Hour), 'o', false, "private"))
	s.serve(s.listen("unix", s.socket()))
	s.expect(want)
	s.await("the sender is at the end of the log", func() bool { return s.shipper.Reports()[webLog].Sent >= 2 })
	if sent := s.shipper.Reports()[webLog].Sent; sent != 2 {
		t.Errorf("%d lines were sent", sent)
	}
}

func TestSendingGoesOnWhereTheLastReleaseStopped(t *testing.T) {
	s := newSite(t)
	want := s.write(5)
	driver, err := json.Marshal(state.Logging{Driver: state.LogSyslog, Options: "syslog-address=unix://" + s.socket()})
	testkit.Check(t, err)
	for second := range logs.Tail(s.logPath(), 4, 0) {
		stored := fmt.Sprintf(`{"order":{"service":"web","logging":%s},"position":{"time":%q,"offset":34,"length":34,"sum":%d},"sent":2}`,
			driver, second.Time.Format(time.RFC3339Nano), crc32.ChecksumIEEE([]byte(second.String()+"\n")))
		testkit.Check(t, os.WriteFile(filepath.Join(s.dir, "shop", ".web.sent"), []byte(stored), 0o600))
		break
	}
	s.serve(s.listen("unix", s.socket()))
	s.startAgent()
	s.expect(want[2:])
}

func TestNodeConnectsOnlyWhereItAllows(t *testing.T) {
	s := newSite(t)
	tcp, inside := s.listen("tcp", "127.0.0.1:0"), filepath.Join(s.dir, "allowed")
	s.serve(tcp)
	s.serve(s.listen("unix", s.socket()))
	testkit.Check(t, os.Mkdir(inside, 0o755))
	testkit.Check(t, os.Symlink(s.socket(), inside+"/link"))
	s.allowed = rights.Allowed{Paths: []string{inside}}
	s.startAgent()
	s.deploy("unix://" + s.socket())
	want := s.write(1)
	for _, row := range [][2]string{
		{"unix://" + s.socket(), "--allow-path"},
		{"tcp://" + tcp.Addr().String(), "--allow-upstream"},
		{"unix://" + inside + "/link", "--allow-path"},
	} {
		s.deploy(row[0])
		s.await(row[0]+" is refused", func() bool { return strings.Contains(s.shipper.Reports()[webLog].Trouble, row[1]) })
	}
	if got := s.lines(); len(got) > 0 {
		t.Fatalf("received %q", got)
	}
	s.shipper.Close()
	s.allowed.Upstreams = []string{tcp.Addr().String()}
	s.startAgent()
	s.deploy("tcp://" + tcp.Addr().String())
	s.expect(want)
}
