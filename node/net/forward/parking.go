package forward

import (
	"context"
	"os"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"
)

// idleSocketPoller waits for many idle sockets with one goroutine and one epoll instance. A spurious wake-up is harmless.
type idleSocketPoller struct {
	tickets atomic.Int32

	mu     sync.Mutex // guards the fields below
	epoll  int        // the epoll descriptor; if negative, sockets are resumed at once instead of parked
	parked map[int32]func()
}

func (f *Forwarder) newIdlePoller() *idleSocketPoller {
	p := &idleSocketPoller{parked: map[int32]func(){}}
	var err error
	if p.epoll, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC); err != nil {
		f.cfg.Log.Warn("the proxy cannot suspend idle connections, so they will take more memory", "err", err)
		return p
	}
	_ = unix.SetNonblock(p.epoll, true) // non-blocking, so that Go's poller waits for the descriptor
	file := os.NewFile(uintptr(p.epoll), "epoll")
	shut := sync.OnceFunc(func() { p.close(); _ = file.Close() })
	context.AfterFunc(f.life, shut)
	f.runInBackground(func() {
		defer shut()
		p.run(file)
	})
	return p
}

// run resumes each parked socket that becomes readable, until the epoll file is closed.
func (p *idleSocketPoller) run(epoll *os.File) {
	raw, _ := epoll.SyscallConn() // fails only for a nil file
	events := make([]unix.EpollEvent, 128)
	_ = raw.Read(func(fd uintptr) bool {
		for {
			n, err := unix.EpollWait(int(fd), events, 0)
			if n <= 0 && err != unix.EINTR {
				return err != nil
			}
			for i := range n {
				p.wake(events[i].Fd)
			}
		}
	})
}

// resumeWhenReadable calls resume in a new goroutine once c is readable. Code that closes c before then must call wake with the same ticket.
func (p *idleSocketPoller) resumeWhenReadable(ticket int32, c syscall.Conn, resume func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	raw, err := c.SyscallConn()
	if err != nil || raw.Control(func(fd uintptr) {
		event := &unix.EpollEvent{Events: unix.EPOLLIN | unix.EPOLLONESHOT, Fd: ticket}
		if err = unix.EpollCtl(p.epoll, unix.EPOLL_CTL_MOD, int(fd), event); err == unix.ENOENT {
			err = unix.EpollCtl(p.epoll, unix.EPOLL_CTL_ADD, int(fd), event)
		}
	}) != nil || err != nil || p.parked[ticket] != nil { // the ticket may be in use, because the counter wraps around
		go resume()
		return
	}
	p.parked[ticket] = resume
}

func (p *idleSocketPoller) wake(ticket int32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if resume := p.parked[ticket]; resume != nil {
		delete(p.parked, ticket)
		go resume()
	}
}

func (p *idleSocketPoller) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, resume := range p.parked {
		go resume()
	}
	p.epoll, p.parked = -1, nil
}
