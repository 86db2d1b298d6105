package syncer

import (
	"context"
	"encoding/binary"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/mirror/detached"
	"github.com/isonomia-mesh/isonomia/activate/net/handoff"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	syncInterval         = time.Second
	neverBlockedDuration = 100 * 365 * 24 * time.Hour
	// stuckSyncThreshold is how long a sync may run without disk writes before writes count as blocked. DRBD takes longer to notice a silent peer.
	stuckSyncThreshold = time.Second
)

// Main runs the syncer process for a system's mirror. It waits for Ensure to send it the mount point.
func Main(dataDir, system string) error {
	s := syncerSocket(handoff.Dir(dataDir), system)
	return detached.Run(s, &syncerProcess{record: lastWriteLossFileFor(s), ordered: make(chan struct{})})
}

// syncerProcess is the state of a running syncer. All its times are durations since boot, as returned by uptime.
type syncerProcess struct {
	record  lastWriteLossFile
	begin   sync.Once
	ordered chan struct{} // closed once mount and since are set
	mount   string
	since   time.Duration // no write to the mount has been lost since this time; after Obey, only syncOnce changes it

	rounds         wait.Coalesced[time.Duration]
	disk           atomic.Pointer[mountedDisk]
	waitingClients atomic.Int32
	began          atomic.Int64 // when the running sync started; 0 if none is running
	held           atomic.Bool
	lastHeld       atomic.Int64
}

func (p *syncerProcess) Obey(o syncerConfig) {
	p.begin.Do(func() {
		p.mount = o.Mount
		var known bool
		if p.since, known = p.record.read(); !known {
			p.stopConfirmingEarlierWrites()
		}
		close(p.ordered)
		go p.syncPeriodically()
		go p.watchForBlockedWrites()
	})
}

// Trouble implements detached.Service. The syncer has no problems to report beyond those that DRBD shows.
func (p *syncerProcess) Trouble() string { return "" }

func (p *syncerProcess) stopConfirmingEarlierWrites() {
	p.since = uptime()
	p.record.write(p.since)
}

func (p *syncerProcess) syncPeriodically() {
	for tick := time.Tick(syncInterval); ; <-tick {
		_, _ = p.rounds.Join(context.Background(), p.syncOnce) // syncOnce records a failure itself
	}
}

// syncOnce runs one sync. The kernel reports a lost write only once, so after a failure no earlier write is ever confirmed.
func (p *syncerProcess) syncOnce() (since time.Duration, err error) {
	p.began.Store(int64(uptime()))
	defer p.began.Store(0)
	if err = p.syncMountedDisk(); err != nil {
		p.stopConfirmingEarlierWrites()
	}
	return p.since, err
}

func (p *syncerProcess) syncMountedDisk() error {
	if p.disk.Load() == nil {
		d, err := openDisk(p.mount)
		if err != nil {
			return err
		}
		p.disk.Store(d)
	}
	return p.disk.Load().sync(p.waitingClients.Load() > 0) // flush the device if a client is waiting, so that a node that is no longer primary confirms nothing, even if it is idle
}

func (p *syncerProcess) watchForBlockedWrites() {
	before := ""
	for range time.Tick(heartbeatInterval) {
		began := time.Duration(p.began.Load())
		held := began != 0 && uptime()-began > stuckSyncThreshold
		if d := p.disk.Load(); d != nil {
			written := d.writeCounter()
			held = held && written == before || d.isIOSuspended()
			before = written
		}
		if held || p.held.Load() {
			p.lastHeld.Store(int64(uptime()))
		}
		p.held.Store(held)
	}
}

func (p *syncerProcess) timeSinceWritesBlocked() time.Duration {
	if p.held.Load() {
		return 0
	}
	if last := p.lastHeld.Load(); last != 0 {
		return uptime() - time.Duration(last)
	}
	return neverBlockedDuration
}

func (p *syncerProcess) Serve(c *net.UnixConn) {
	<-p.ordered
	for question := make([]byte, 1); ; {
		_, err := c.Read(question)
		switch {
		case err != nil:
		case question[0] == requestSync:
			err = p.syncAndReply(c)
		case question[0] == requestLastBlocked:
			err = sendReply(c, syncerReply{replyTimeSinceBlocked, p.timeSinceWritesBlocked()})
		default:
			return
		}
		if err != nil {
			return
		}
	}
}

func (p *syncerProcess) syncAndReply(c net.Conn) error {
	p.waitingClients.Add(1)
	defer p.waitingClients.Add(-1)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	result := make(chan syncerReply, 1)
	go func() {
		if since, err := p.rounds.Join(ctx, p.syncOnce); err == nil {
			result <- syncerReply{replySynced, uptime() - since}
		} else {
			result <- syncerReply{Kind: replyFailed}
		}
	}()
	for {
		select {
		case r := <-result:
			return sendReply(c, r)
		case <-time.After(heartbeatInterval):
			if err := sendReply(c, syncerReply{Kind: replyWaiting}); err != nil {
				return err
			}
		}
	}
}

func sendReply(c net.Conn, r syncerReply) error { return binary.Write(c, binary.BigEndian, r) }
