package address

import (
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	maxHeld   = 1024                   // of one address
	firstLook = time.Millisecond       // until it is looked again whether a target listens
	closeLook = 100 * time.Microsecond // likewise, during the HeadStart
	heldLook  = 250 * time.Millisecond // at most, while connections wait for one; a thirtieth of how long they have waited already
	idleLook  = 2 * time.Second        // at most, while another target has the connections; doubled each time
)

// HeadStart is how long a program that a caller woke has the processors before the agent tells the cluster of it.
const HeadStart = 15 * time.Millisecond

// address is one that stays. Its listener gets what no instance accepts by itself.
type address struct {
	t     *Table
	door  *door
	slots chan struct{} // one for each connection that has no instance yet
	sides []*door       // see arrange
	udp   *datagrams    // nil: somebody else has the number

	mu      sync.Mutex // guards what follows
	spec    Spec
	closed  bool
	leading int    // index of the target that gets new connections; -1: none
	led     string // id of the target that new connections go to without another look; "": they come to the door
	last    socket // that it listens with
	way     Way
	why     string
	tried   time.Time // to have the kernel lead to last
	held    []held
	woken   string // id of the target that was watched closely last
	relayed int
	asking  int         // flows of datagrams that wait for an instance
	called  time.Time   // by a connection that came here, or a flow
	empty   time.Time   // then the kernel had no connection here, and neither had the address
	again   *time.Timer // calls lookAgain
	pause   time.Duration
}

// held is a connection that no instance has yet.
type held struct {
	stream
	since, until time.Time // then it is reset
}

func newAddress(t *Table, d *door, s Spec) *address {
	a := &address{t: t, door: d, spec: s, leading: -1, called: time.Now(), slots: make(chan struct{}, maxHeld)}
	a.again = time.AfterFunc(time.Hour, a.lookAgain)
	a.again.Stop()
	if d.path == "" {
		t.tried.Do(func() { t.sockets.try(d.at) })
		a.udp = openDatagrams(a)
	}
	t.traffic.watch(d.at.Port())
	t.work.Go(func() { d.accept(a) })
	return a
}

// set changes where the address leads.
func (a *address) set(s Spec) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.spec = s
	a.look(firstLook)
}

func (a *address) status() Status {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.look(firstLook)
	s := Status{Spec: a.spec, Way: a.way, Why: a.why, Held: len(a.slots), Relayed: a.relayed}
	if a.way != Kernel || a.t.traffic.byKernel() {
		s.Traffic = new(a.t.traffic.of(a.door.at.Port()))
	}
	if a.leading >= 0 {
		s.Leading = a.spec.Targets[a.leading].ID
	} else if to, ok := a.findReceiver(); ok {
		s.Leading, s.Way, s.Why = to.ID, Relay, "the program has a UDP socket only"
	}
	if a.udp != nil {
		s.Flows = a.udp.count()
	}
	return s
}

// close frees the number: it is free when close returns.
func (a *address) close() {
	a.mu.Lock()
	a.closed = true
	a.again.Stop()
	for _, c := range a.held {
		a.refuse(c)
	}
	a.held = nil
	a.tellWaiting()
	a.leave()
	a.mu.Unlock()
	a.t.closeSides(a)
	a.t.kernel.forget(a.door.at.Port())
	a.t.traffic.forget(a.door.at.Port())
	a.door.close()
	if a.udp != nil {
		a.udp.close()
	}
}

// take holds a connection until there is an instance for it, which may be now. It waits while there are too many.
func (a *address) take(d *door, c stream) {
	taken := 0
	for _, slots := range []chan struct{}{a.t.slots, a.slots} {
		select {
		case slots <- struct{}{}:
			taken++
		case <-d.closed:
			if taken > 0 {
				<-a.t.slots
			}
			reset(c)
			return
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	a.called = now
	h := held{c, now, now.Add(a.spec.Hold)}
	if a.closed {
		a.refuse(h)
		return
	}
	a.held = append(a.held, h)
	a.look(firstLook)
}

// look finds out which target is to have the connections, and hands over those that wait. If that settles it not, it is looked
// again after a pause. Called with mu held.
func (a *address) look(pause time.Duration) {
	if a.closed {
		return
	}
	unsettled := a.find()
	if a.leading < 0 && len(a.held)+a.asking > 0 {
		a.wakeOne()
	}
	if a.leading >= 0 {
		to := a.spec.Targets[a.leading]
		for _, c := range a.held {
			a.t.work.Go(func() { a.relay(c, to) })
		}
		a.held = nil
	}
	now := time.Now()
	a.held = slices.DeleteFunc(a.held, func(c held) bool {
		late := now.After(c.until)
		if late {
			a.refuse(c)
		}
		return late
	})
	a.tellWaiting()
	switch {
	case len(a.held) > 0:
		a.pause = min(max(now.Sub(a.held[0].since)/30, firstLook), heldLook)
	case unsettled:
		a.pause = min(pause, idleLook)
	default:
		return
	}
	a.again.Reset(a.pause)
}

// wakeOne has the first target start that waits for that. Called with mu held.
func (a *address) wakeOne() {
	for _, t := range a.spec.Targets {
		if a.t.starts.Wake(t.ID) {
			if a.woken != t.ID && len(a.held) > 0 && a.t.closely.CompareAndSwap(nil, a) {
				a.woken = t.ID
				a.t.work.Go(a.watchClosely)
			}
			return
		}
	}
}

// watchClosely looks often whether a program listens that was just woken. Go's timers are a millisecond late, so this sleeps in a thread of its own.
func (a *address) watchClosely() {
	pause := unix.NsecToTimespec(int64(closeLook))
	for began, over := time.Now(), false; !over; {
		_ = unix.Nanosleep(&pause, nil) // a signal only shortens it
		a.mu.Lock()
		if over = len(a.held) == 0 || time.Since(began) > HeadStart; over {
			a.t.closely.Store(nil)
		}
		a.look(firstLook)
		a.mu.Unlock()
	}
}

// tellWaiting notes whether anybody waits here for an instance. Called with mu held.
func (a *address) tellWaiting() {
	a.t.waiting.note(a.door.at, !a.closed && len(a.held)+a.asking > 0 && a.t.closely.Load() != a)
}

func (a *address) lookAgain() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.look(2 * a.pause)
}

// find sets leading to the first target that is alive and listens. It reports whether one before that may listen later; if there is
// none at all, the next connection finds it. Called with mu held.
func (a *address) find() (unsettled bool) {
	a.leading = -1
	for i, target := range a.spec.Targets {
		if !a.t.starts.Alive(target.ID) {
			continue
		}
		if a.door.path != "" { // the keeper has made its socket
			a.leading, a.way = i, Unix
			return false
		}
		if s, ok := a.t.sockets.listener(a.behind(target.Port)); ok && (s.cookie == a.last.cookie || a.t.mayHaveMade(target.ID, s)) {
			a.leading = i
			a.lead(target, s)
			return unsettled
		}
		unsettled = true
	}
	a.leave()
	return false
}

// behind returns where a target with that port is reached.
func (a *address) behind(port int) netip.AddrPort {
	return netip.AddrPortFrom(a.door.at.Addr(), uint16(port))
}

// lead makes new connections go to the target, which listens with s, by the best way that there is. Called with mu held.
func (a *address) lead(to Target, s socket) {
	if s.cookie == a.last.cookie && (a.way == Relay && time.Since(a.tried) < kernelRetry || a.t.kernel.leads(a.door.at, s)) {
		return
	}
	before, last, way := a.led, a.last, a.way
	a.led, a.last, a.way, a.why, a.tried = to.ID, s, Kernel, "", time.Now()
	if err := a.t.lead(a, s, to); err != nil {
		a.way, a.why = Relay, err.Error()
	}
	if before != to.ID && way == Kernel {
		a.t.left(before, last, a.door.at)
	}
}

// leave makes new connections come to the door. Called with mu held.
func (a *address) leave() {
	if a.led == "" {
		return
	}
	a.t.leave(a)
	if a.way == Kernel {
		a.t.left(a.led, a.last, a.door.at)
	}
	a.led, a.last = "", socket{}
}

// refuse ends a connection that got no instance.
func (a *address) refuse(c held) {
	reset(c.stream)
	<-a.slots
	<-a.t.slots
}
