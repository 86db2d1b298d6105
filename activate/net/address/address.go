package address

import (
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/net/splice"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	maxHeld   = 1024                   // of one address
	firstLook = time.Millisecond       // the first pause before checking again whether a target listens
	closeLook = 100 * time.Microsecond // that pause during the HeadStart
	heldLook  = 250 * time.Millisecond // the longest pause while connections are held; it is a thirtieth of their wait so far
	idleLook  = 2 * time.Second        // the longest pause while a later target gets the connections; the pause doubles each time
)

// HeadStart is how long the agent waits before it reports a program that a client woke. The program has the processors meanwhile.
const HeadStart = 15 * time.Millisecond

// address is a stable host and port in front of changing instances. Its listener gets the connections that no instance accepts directly.
type address struct {
	t     *Table
	door  *door
	slots chan struct{} // one for each connection that has no instance yet
	sides []*door       // see arrange

	mu             sync.Mutex // guards what follows
	spec           Spec
	udp            map[netip.Addr]*datagrams
	machine        []netip.Addr // its addresses, if the port has a publication
	closed         bool
	leading        []route // the targets that get new connections
	led            []route // those that the kernel or the relay is set up for
	turn, flowTurn uint    // count relayed connections and flows, which go to the targets in turn
	way            Way
	why            string
	tried          time.Time // the last attempt to have the kernel route to led
	held           []held
	woken          string // id of the last target that watchClosely polled
	relayed        int
	carried        int         // relayed to containers
	asking         int         // flows of datagrams that wait for an instance
	called         time.Time   // the last connection to a door, or the last new flow
	empty          time.Time   // when usage last found no connection at all
	again          *time.Timer // calls lookAgain
	pause          time.Duration
}

// route is a target with its listening socket.
type route struct {
	Target
	socket    socket
	twin      socket // its second listener, for all addresses of the other family; cookie 0: none
	contained bool   // it is a container
}

func (r route) same(o route) bool {
	return r.socket.cookie == o.socket.cookie && r.twin.cookie == o.twin.cookie && r.Publish == o.Publish
}

// joins reports whether a target would get connections beside those that were chosen before it.
func (t Target) joins(chosen []route) bool {
	return len(chosen) == 0 || t.Spread && chosen[0].Spread && len(chosen) < maxSpread
}

// held is a connection that no instance has yet.
type held struct {
	stream
	since, until time.Time // then it is reset
}

func newAddress(t *Table, d *door, s Spec) *address {
	a := &address{t: t, door: d, spec: s, udp: map[netip.Addr]*datagrams{}, called: time.Now(), slots: make(chan struct{}, maxHeld)}
	a.again = time.AfterFunc(time.Hour, a.lookAgain)
	a.again.Stop()
	if d.path == "" {
		t.sockets.try(d.at)
		a.openDatagrams(d.at.Addr())
	}
	t.traffic.watch(d.at.Port())
	t.work.Go(func() { d.accept(a) })
	return a
}

// set changes the targets of the address.
func (a *address) set(s Spec) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.spec = s
	a.updateUDPListeners()
	a.look(firstLook)
}

func (a *address) status() Status {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.look(firstLook)
	s := Status{Spec: a.spec, Way: a.way, Why: a.why, Held: len(a.slots), Relayed: a.relayed + a.carried}
	if a.way != Kernel || a.t.traffic.byKernel() {
		s.Traffic = new(a.t.traffic.of(a.door.at.Port()))
	}
	if len(a.leading) > 0 {
		s.Leading = a.leading[0].ID
	} else if to, ok := a.findReceiver(); ok {
		s.Leading, s.Way, s.Why = to.ID, Relay, "Isonomia copies the port's traffic in user space, because the program has a UDP socket only"
	}
	s.Flows = a.flows()
	return s
}

// close closes the listeners. The port is free when it returns.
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
	for _, d := range a.udp { // a closed address changes them no more
		d.close()
	}
}

// take holds a connection until an instance can accept it, which may be at once. It blocks while too many connections are held.
func (a *address) take(d *door, c stream) {
	splice.Guard(c)
	for a.crowdsOthersOut() {
		select {
		case <-time.After(heldLook):
		case <-d.closed:
			splice.Reset(c)
			return
		}
	}
	taken := 0
	for _, slots := range []chan struct{}{a.t.slots, a.slots} {
		select {
		case slots <- struct{}{}:
			taken++
		case <-d.closed:
			if taken > 0 {
				<-a.t.slots
			}
			splice.Reset(c)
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
	if len(a.held) == 1 && len(a.leading) > 0 && a.leading[0].contained && a.t.starts.Alive(a.leading[0].ID) && a.admitsClient(clientConnInfoOf(c)) {
		a.relayHeld() // a look into a container is costly, and one follows anyway if the container refuses
		return
	}
	a.look(firstLook)
}

// crowdsOthersOut keeps the last sixteenth of the table's slots for addresses that have few. A program that hangs never closes its connections.
func (a *address) crowdsOthersOut() bool {
	reserved := cap(a.t.slots) / 16
	if free := cap(a.t.slots) - len(a.t.slots); free > reserved {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.slots)+a.relayed+a.carried > reserved/2
}

// look chooses the target for new connections and relays the held ones to it. If the choice may still change, it
// schedules another look. Called with mu held.
func (a *address) look(pause time.Duration) {
	if a.closed {
		return
	}
	a.refuseAll(func(c held) bool { return !a.admitsClient(clientConnInfoOf(c)) })
	unsettled := a.find()
	if len(a.leading) == 0 && len(a.held)+a.asking > 0 {
		a.wakeOne()
	}
	if len(a.leading) > 0 {
		a.relayHeld()
	}
	now := time.Now()
	a.refuseAll(func(c held) bool { return now.After(c.until) })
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

// relayHeld gives the held connections to the leading targets in turn. Called with mu held.
func (a *address) relayHeld() {
	for _, c := range a.held {
		a.turn++
		to := a.leading[a.turn%uint(len(a.leading))].Target
		a.t.past.relay(to.ID, 1) // from now on, or the target could be stopped as idle before the connection reaches it
		a.t.work.Go(func() { a.relay(c, to) })
	}
	a.held = nil
}

// wakeOne starts the first target that is armed. Called with mu held.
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

// watchClosely polls until a program that was just woken listens. Go's timers are a millisecond late, so it sleeps with nanosleep.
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

// tellWaiting records whether a client waits here for an instance. Called with mu held.
func (a *address) tellWaiting() {
	a.t.waiting.note(a.door.at, !a.closed && len(a.held)+a.asking > 0 && a.t.closely.Load() != a)
}

func (a *address) lookAgain() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.look(2 * a.pause)
}

// find sets leading to the first target that is alive and listens, and those that join it. It reports whether another is alive
// that would get connections if it listened. It returns false if no target listens: the next connection repeats the search.
// Called with mu held.
func (a *address) find() (unsettled bool) {
	a.leading = nil
	for _, target := range a.spec.Targets {
		if !target.takes(state.TCP) || !target.joins(a.leading) || !a.t.starts.Alive(target.ID) {
			continue
		}
		if r, ok := a.routeTo(target); ok {
			a.leading = append(a.leading, r)
		} else {
			unsettled = true
		}
	}
	switch {
	case len(a.leading) == 0:
		a.leave()
		return false
	case a.door.path != "":
		a.way = Unix
	default:
		a.lead()
	}
	return unsettled
}

// routeTo reports whether a live target listens, and where. Called with mu held.
func (a *address) routeTo(target Target) (r route, ok bool) {
	if r.Target = target; a.door.path != "" { // the keeper has made its socket
		return r, true
	}
	a.withTargetSockets(target, func(s *sockets, at netip.AddrPort) bool {
		r.socket, ok = s.listener(at)
		r.contained = s != a.t.sockets
		return ok
	})
	if r.contained { // as far as side doors go, it listens everywhere
		r.socket.local = netip.AddrPortFrom(netip.IPv6Unspecified(), r.socket.local.Port())
		return r, ok
	}
	if ok && a.hasSides(r.socket) {
		r.twin = a.twinOf(r.socket)
	}
	return r, ok && (slices.ContainsFunc(a.led, r.same) || a.t.mayHaveMade(target.ID, r.socket))
}

// hasSides reports whether the address of a listener gets side doors. Nodes that are told apart by a loopback address share their machine.
func (a *address) hasSides(s socket) bool {
	return s.local.Addr().IsUnspecified() && !a.door.at.Addr().IsLoopback()
}

// twinOf finds the other socket of a program that listens on both 0.0.0.0 and ::, as nginx and sshd do.
func (a *address) twinOf(s socket) socket {
	other := netip.IPv4Unspecified()
	if a.door.at.Addr().Is4() {
		other = netip.IPv6Unspecified()
	}
	if twin, ok := a.t.sockets.listener(netip.AddrPortFrom(other, s.local.Port())); ok && twin.family != s.family && (twin.family == unix.AF_INET) == other.Is4() && twin.uid == s.uid {
		return twin
	}
	return socket{}
}

// behind returns the host and port of a target with that instance port.
func (a *address) behind(port int) netip.AddrPort {
	return netip.AddrPortFrom(a.door.at.Addr(), uint16(port))
}

// lead routes new connections to the leading targets: by the kernel if possible, else by relay. Called with mu held.
func (a *address) lead() {
	if slices.EqualFunc(a.leading, a.led, route.same) && (a.way == Relay && time.Since(a.tried) < kernelRetry || a.t.kernel.leads(a.door.at, a.led)) {
		return
	}
	err := a.t.lead(a, a.leading)
	a.noteLed()
	a.way, a.why, a.tried = Kernel, "", time.Now()
	if err != nil {
		a.way, a.why = Relay, err.Error()
	}
}

// leave routes new connections to the door. Called with mu held.
func (a *address) leave() {
	if a.leading = nil; len(a.led) > 0 {
		a.t.leave(a)
		a.noteLed()
	}
}

// noteLed records that only the leading targets get connections from now on. Called with mu held.
func (a *address) noteLed() {
	for _, was := range a.led {
		if a.way == Kernel && !slices.ContainsFunc(a.leading, func(r route) bool { return r.ID == was.ID }) {
			a.t.left(was.ID, was.socket, a.door.at)
			if was.twin.cookie != 0 {
				a.t.left(was.ID, was.twin, a.door.at)
			}
		}
	}
	a.countInContainers()
	a.declareLeading()
	a.led = a.leading
}

// refuse resets a connection that got no instance.
func (a *address) refuse(c held) {
	splice.Reset(c.stream)
	<-a.slots
	<-a.t.slots
}

// refuseAll refuses some of the held connections. Called with mu held.
func (a *address) refuseAll(unwanted func(held) bool) {
	a.held = slices.DeleteFunc(a.held, func(c held) bool {
		refused := unwanted(c)
		if refused {
			a.refuse(c)
		}
		return refused
	})
}
