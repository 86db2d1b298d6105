package syncer

import (
	"context"
	"encoding/binary"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/mirror/detached"
	"github.com/isonomia-mesh/isonomia/internal/net/handoff"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	interval = time.Second
	forEver  = 100 * 365 * 24 * time.Hour
	// stuckAfter is how long a sync may take without a write to the device. DRBD needs longer to find that its peer is silent.
	stuckAfter = time.Second
)

// Main is the syncer of a system. It takes over the process, and waits for its mount from Ensure.
func Main(dataDir, system string) error {
	s := socket(handoff.Dir(dataDir), system)
	return detached.Run(s, &process{record: recordOf(s), ordered: make(chan struct{})})
}

// process counts all times as uptime does.
type process struct {
	record  record
	begin   sync.Once
	ordered chan struct{} // closed when mount and since are set
	mount   string
	since   time.Duration // from when on the mount has lost no write; rounds own it

	rounds   wait.Coalesced[time.Duration]
	disk     atomic.Pointer[disk]
	askers   atomic.Int32
	began    atomic.Int64 // the present round; 0 = there is none
	held     atomic.Bool
	lastHeld atomic.Int64
}

func (p *process) Obey(o order) {
	p.begin.Do(func() {
		p.mount = o.Mount
		var known bool
		if p.since, known = p.record.read(); !known {
			p.beginAnew()
		}
		close(p.ordered)
		go p.syncByClock()
		go p.watchHolds()
	})
}

// Trouble has nothing to add to what the disk's driver sees.
func (p *process) Trouble() string { return "" }

func (p *process) beginAnew() {
	p.since = uptime()
	p.record.write(p.since)
}

func (p *process) syncByClock() {
	for tick := time.Tick(interval); ; <-tick {
		_, _ = p.rounds.Join(context.Background(), p.round) // round remembers a failure
	}
}

// round syncs once. The kernel reports a lost write only once, so a failure counts against all that was written before it.
func (p *process) round() (since time.Duration, err error) {
	p.began.Store(int64(uptime()))
	defer p.began.Store(0)
	if err = p.sync(); err != nil {
		p.beginAnew()
	}
	return p.since, err
}

func (p *process) sync() error {
	if p.disk.Load() == nil {
		d, err := openDisk(p.mount)
		if err != nil {
			return err
		}
		p.disk.Store(d)
	}
	return p.disk.Load().sync(p.askers.Load() > 0) // a deposed disk must confirm nothing, even if it is idle
}

func (p *process) watchHolds() {
	before := ""
	for range time.Tick(heartbeat) {
		began := time.Duration(p.began.Load())
		held := began != 0 && uptime()-began > stuckAfter
		if d := p.disk.Load(); d != nil {
			written := d.written()
			held = held && written == before || d.suspended()
			before = written
		}
		if held || p.held.Load() {
			p.lastHeld.Store(int64(uptime()))
		}
		p.held.Store(held)
	}
}

func (p *process) flowingFor() time.Duration {
	if p.held.Load() {
		return 0
	}
	if last := p.lastHeld.Load(); last != 0 {
		return uptime() - time.Duration(last)
	}
	return forEver
}

func (p *process) Serve(c *net.UnixConn) {
	<-p.ordered
	for question := make([]byte, 1); ; {
		_, err := c.Read(question)
		switch {
		case err != nil:
		case question[0] == askSync:
			err = p.confirm(c)
		case question[0] == askHeld:
			err = send(c, reply{replyFlowing, p.flowingFor()})
		default:
			return
		}
		if err != nil {
			return
		}
	}
}

func (p *process) confirm(c net.Conn) error {
	p.askers.Add(1)
	defer p.askers.Add(-1)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	result := make(chan reply, 1)
	go func() {
		if since, err := p.rounds.Join(ctx, p.round); err == nil {
			result <- reply{replySynced, uptime() - since}
		} else {
			result <- reply{Kind: replyFailed}
		}
	}()
	for {
		select {
		case r := <-result:
			return send(c, r)
		case <-time.After(heartbeat):
			if err := send(c, reply{Kind: replyWaiting}); err != nil {
				return err
			}
		}
	}
}

func send(c net.Conn, r reply) error { return binary.Write(c, binary.BigEndian, r) }
