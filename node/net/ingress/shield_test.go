package ingress

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/iotest"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func noise(size int) []byte {
	b := make([]byte, size)
	rand.Read(b)
	return b
}

func TestSpoolKeepsEveryByte(t *testing.T) {
	t.Parallel()
	body := noise(100*blockSize + 7)
	for name, c := range map[string]struct {
		memory, disk int
		brokenFile   bool
		collected    error
	}{
		"on disk":            {8, 1000, false, io.EOF},
		"in memory":          {1000, 0, false, io.EOF},
		"beyond the budgets": {8, 20, false, nil},
		"with one block":     {2, 0, false, nil},
		"a write fails":      {8, 1000, true, nil},
	} {
		budget := &spoolBudget{dir: t.TempDir(), memory: newFairQuota(c.memory), disk: newFairQuota(c.disk)}
		s := (&httpExchange{server: &Server{spooling: budget}}).newSpool(unlimitedSpoolSize)
		if c.brokenFile {
			s.store.file = must(os.Open(budget.dir))
		}
		go s.fill(io.MultiReader(bytes.NewReader(body[:5]), iotest.HalfReader(bytes.NewReader(body[5:]))))
		equal(t, name, s.awaitFilled(), c.collected)
		equal(t, name+": the bytes", bytes.Equal(must(io.ReadAll(s)), body), true)
		s.close()
		equal(t, name+": what is left", budget.memory.used()+budget.disk.used()+len(must(os.ReadDir(budget.dir))), 0)
	}
}

func TestSlowUploadOccupiesNoInstance(t *testing.T) {
	eachProtocol(t, func(t *testing.T, protocol string) {
		f := start(t, func(w http.ResponseWriter, r *http.Request) { w.Write(must(io.ReadAll(r.Body))) }, func(l *limits) {
			l.buffered = 8 * blockSize
			l.spooled = 1 << 20
		})
		f.configure(func(p *routing.Path) { p.BufferUploads = true })
		photo, answers := noise(500_000), make(chan answer)
		body, feed := io.Pipe()
		go func() { answers <- send(f.transport(protocol), post(body)) }()
		feed.Write(photo)
		await(t, "the upload is on disk", func() bool { return f.spooling.disk.used() > 0 })
		equal(t, "connections to the instance", f.web.accepted.Load(), 0)
		feed.Close()
		equal(t, "it arrives", (<-answers).body == string(photo), true)
		video := noise(3 << 20)
		equal(t, "beyond the budget", send(f.transport(protocol), post(bytes.NewReader(video))).body == string(video), true)
	})
}

func TestSlowDownloadOccupiesNoInstance(t *testing.T) {
	eachProtocol(t, func(t *testing.T, protocol string) {
		file := noise(20 << 20) // more than sockets and windows take
		f := start(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet {
				w.Write(file)
			}
			if r.URL.RawQuery == "crash" {
				panic(http.ErrAbortHandler)
			}
			w.Header().Set(http.TrailerPrefix+"Sum", "1")
		}, patientQueue)
		f.configure(func(p *routing.Path) { p.MaxRequests = 1 })
		for _, query := range []string{"", "crash"} {
			response, err := f.transport(protocol).RoundTrip(get(shop + "?" + query))
			testkit.Check(t, err)
			equal(t, "the next request", f.ask("POST /").status, 200)
			got, err := io.ReadAll(response.Body)
			response.Body.Close()
			equal(t, "it broke off", err != nil, query == "crash")
			equal(t, "it is whole", bytes.Equal(got, file) && response.Trailer.Get("Sum") == "1", query == "")
		}
	})
}

func patientQueue(l *limits) {
	l.queue = patience
	l.abandoned = patience
}

func (f *fixture) awaitQueued(want int) {
	f.t.Helper()
	qs := &f.balancer.queues
	await(f.t, fmt.Sprint(want, " requests in the queue"), func() bool {
		qs.mu.Lock()
		defer qs.mu.Unlock()
		n := 0
		for _, q := range qs.all {
			n += len(q.waiting)
		}
		return n == want
	})
}

// worker tells of each request, and answers when it may. It does not notice that a client has left.
type worker struct {
	began  chan string
	finish chan struct{}
}

func newWorker(t *testing.T) worker {
	w := worker{make(chan string, 100), make(chan struct{})}
	t.Cleanup(func() { close(w.finish) })
	return w
}

func (w worker) serve(_ http.ResponseWriter, r *http.Request) {
	w.began <- r.URL.Path
	<-w.finish
}

func TestMaxRequests(t *testing.T) {
	t.Parallel()
	w := newWorker(t)
	f := start(t, w.serve, patientQueue)
	f.publish(func(s *routing.Site) {
		s.Paths = []routing.Path{to("/next", "web"), to("/", "web")}
		s.Paths[0].MaxRequests = 1
		s.Paths[1].MaxRequests = 1
	})
	first := f.open(head("GET /first"))
	<-w.began
	first.Close()
	equal(t, "a visitor who left the instance", f.nextEntry().Status, 499)
	impatient := f.open(head("POST /impatient", "Content-Length: 1") + "x")
	f.awaitQueued(1)
	impatient.Close()
	equal(t, "one who left the queue", f.nextEntry().Status, 499)
	f.open(head("GET /next"))
	f.awaitQueued(1)
	w.finish <- struct{}{}
	equal(t, "the next at the instance", <-w.began, "/next")

	last := f.open(head("GET /"))
	f.awaitQueued(1)
	f.lead("web", f.web.Upstream, newInstance(t, "b", says("new")).Upstream)
	equal(t, "a new instance", last.answer().body, "new")
}

func TestQueueRefuses(t *testing.T) {
	t.Parallel()
	w := newWorker(t)
	f := start(t, w.serve, func(l *limits) { l.queue = time.Millisecond })
	f.configure(func(p *routing.Path) { p.MaxRequests = 1 })
	f.set("web", routing.Route{Upstreams: []routing.Upstream{f.web.Upstream}, Siblings: map[string][]int{"a": {0, 1}}})
	for range 2 {
		f.open(head("GET /"))
		<-w.began
	}
	equal(t, "Retry-After", f.ask("GET /").header.Get("Retry-After"), "5")
	e := f.nextEntry()
	equal(t, "entry", fmt.Sprintln(e.Status, e.Failure, e.System, e.Service, e.Wait > 0), "503 overloaded shop web true\n")
}

func TestStreamsKeepNoSlot(t *testing.T) {
	t.Parallel()
	f := start(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		echoes(w, r)
	}, func(l *limits) { l.waiting = 1 })
	f.configure(func(p *routing.Path) { p.MaxRequests = 1 })
	socket := f.open(webSocket)
	equal(t, "WebSocket", socket.answer().status, 101)
	expect(t, f.open(head("POST /", "Content-Length: 1")).in, "HTTP/1.1 200")
	equal(t, "beside them", f.ask("GET /").status, 200)
	io.WriteString(socket, "ping")
	expect(t, socket.in, "ping")
}

func TestOverloadedQueueServesTheNewest(t *testing.T) {
	t.Parallel()
	qs, key, now := requestSlotQueues{all: map[requestSlotQueueKey]*requestSlotQueue{}}, requestSlotQueueKey{limit: 1}, time.Now()
	var tickets []*slotRequest
	for i := range 6 {
		tickets = append(tickets, &slotRequest{instances: []instanceKey{{}}, since: now.Add(time.Duration(i))})
		qs.acquireOrEnqueue(key, tickets[i])
	}
	qs.release(key, instanceKey{}, now)
	equal(t, "the oldest", tickets[1].got, 0)
	qs.dequeue(key, tickets[2], true, now)
	qs.release(key, instanceKey{}, now)
	equal(t, "the newest, after a loss", tickets[5].got, 0)
	qs.release(key, instanceKey{}, now.Add(overloadLIFOPeriod))
	equal(t, "the oldest again", tickets[3].got, 0)
}

func TestHungSiteLeavesRoomForAnother(t *testing.T) {
	t.Parallel()
	w := newWorker(t)
	f := start(t, w.serve, func(l *limits) { l.waiting = 4 })
	f.lead("blog", newInstance(t, "a", says("ok")).Upstream)
	f.publish(func(*routing.Site) {}, routing.Site{Hosts: []string{"blog.test"}, TLS: state.TLSOff, Paths: []routing.Path{to("/", "blog")}})
	for range 3 {
		f.open(head("GET /"))
		<-w.began
	}
	refused := f.open(head("GET /"))
	equal(t, "beyond its share", refused.answer().status, 503)
	_, err := refused.in.ReadByte()
	equal(t, "that connection", err, io.EOF)
	equal(t, "the other site", f.open("GET / HTTP/1.1\r\nHost: blog.test\r\n\r\n").answer().body, "ok")
}

func TestRepetition(t *testing.T) {
	t.Parallel()
	for b, want := range map[attemptFailure]retryPolicy{
		{unsent: true, socketErr: io.EOF}:                                     retryAnyInstance,
		{socketErr: syscall.ECONNRESET, replaced: true, racedIdleClose: true}: retryNever,
		{repeatable: true}:                                                   retryNever,
		{repeatable: true, socketErr: io.EOF}:                                retryNever,
		{repeatable: true, socketErr: io.EOF, racedIdleClose: true}:          retrySameInstance,
		{repeatable: true, socketErr: io.EOF, replaced: true}:                retryAnyInstance,
		{repeatable: true, socketErr: syscall.ECONNRESET}:                    retryAnyInstance,
		{repeatable: true, socketErr: syscall.ECONNRESET, resetBefore: true}: retryNever,
		{repeatable: true, socketErr: net.ErrClosed, resetBefore: true}:      retryAnyInstance,
	} {
		equal(t, fmt.Sprintf("%+v", b), b.retryPolicy(), want)
	}
}

func TestWhichBreakIsRepeated(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		crossing    time.Duration
		beforeClose func(*fixture, *net.TCPConn)
		want        int
	}{
		"a crash":       {-patience, func(*fixture, *net.TCPConn) {}, 502},
		"an idle close": {patience, func(*fixture, *net.TCPConn) {}, 200},
		"a reset":       {-patience, func(_ *fixture, c *net.TCPConn) { c.SetLinger(0) }, 200},
		"an update":     {-patience, func(f *fixture, _ *net.TCPConn) { f.lead("web", newInstance(t, "a", says("ok")).Upstream) }, 200},
	} {
		var seen atomic.Int32
		taken := make(chan net.Conn)
		f := start(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/break" && seen.Add(1) == 1 {
				conn, _, _ := http.NewResponseController(w).Hijack()
				taken <- conn
			}
		}, func(l *limits) {
			l.crossing = c.crossing
			l.poolIdle = patience
			l.poolAge = patience
		})
		await(t, "a pooled connection", func() bool {
			f.ask("GET /")
			f.balancer.mu.Lock()
			defer f.balancer.mu.Unlock()
			return slices.ContainsFunc(slices.Collect(maps.Values(f.balancer.pools)), func(p *connPool) bool { return len(p.open) > 0 })
		})
		w := f.open(head("GET /break"))
		conn := <-taken
		c.beforeClose(f, conn.(*net.TCPConn))
		conn.Close()
		equal(t, name, w.answer().status, c.want)
	}
}

func TestPostToAnExclusiveServiceTakesNoSilentLink(t *testing.T) {
	t.Parallel()
	f := start(t, says("ok"), func(l *limits) {
		l.poolIdle = patience
		l.poolAge = patience
	})
	f.web.Distance = 1
	f.set("web", routing.Route{Upstreams: []routing.Upstream{f.web.Upstream}, Exclusive: true})
	f.ask("GET /")
	answered := time.Now()
	await(t, "the connection is silent", func() bool { return time.Since(answered) > recentResponseWindow })
	equal(t, "POST", f.ask("POST /").body, "ok")
	equal(t, "connections", f.web.accepted.Load(), 2)
}
