package remote

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/pkg/sftp"
	"golang.org/x/crypto/ssh"
)

// maxConnections bounds the connections to one server. Each has at most 2 MiB on its way, which is SSH's window.
const maxConnections = 4

// sftpPool is the volume on an SFTP server. Tries share its connections; it adds one while all are busy.
type sftpPool struct {
	dialer  sshDialer
	dialing chan struct{} // holds a value while a try dials

	mu          sync.Mutex // guards what follows, and the tries of each connection
	connections []*sftpConn
	atLimit     bool // the server has refused a further connection
	closed      bool
}

func newSFTP(u URL, login Login) (*fileTree, error) {
	dialer, err := newSSHDialer(u, login)
	return &fileTree{root: u.Path, volume: &sftpPool{dialer: dialer, dialing: make(chan struct{}, 1)}}, err
}

func (p *sftpPool) use(t *try, op func(fileSystem) error) error {
	c, err := p.acquire(t)
	if err != nil {
		return err
	}
	defer p.release(c, t)
	defer context.AfterFunc(t.ctx, func() {
		if errors.Is(context.Cause(t.ctx), errStalled) {
			c.Close()
		}
	})()
	switch err = op(sftpFiles{c.client}); {
	case c.lost.Load(): // also without an error: the library takes the end of the connection for the end of a listing
		return fmt.Errorf("%w: the connection to %s was lost", ErrUnavailable, p.dialer.address)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w for user %s: %w", ErrDenied, p.dialer.user, err)
	}
	return err
}

func (p *sftpPool) acquire(t *try) (*sftpConn, error) {
	select {
	case p.dialing <- struct{}{}:
	default:
		if c := p.take(t, true); c != nil {
			return c, nil
		}
		select {
		case p.dialing <- struct{}{}:
		case <-t.ctx.Done():
			return nil, t.ctx.Err()
		}
	}
	defer func() { <-p.dialing }()
	if c := p.take(t, false); c != nil {
		return c, nil
	}
	err := p.add(t)
	if c := p.take(t, true); c != nil {
		return c, nil
	}
	if err == nil {
		err = fmt.Errorf("%w: %s has closed the connection", ErrUnavailable, p.dialer.address)
	}
	return nil, err
}

// take gives t the least busy connection. Unless evenBusy, it returns nil if a further one would be better.
func (p *sftpPool) take(t *try, evenBusy bool) *sftpConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.connections = slices.DeleteFunc(p.connections, func(c *sftpConn) bool { return c.lost.Load() }); len(p.connections) == 0 {
		return nil
	}
	c := slices.MinFunc(p.connections, func(a, b *sftpConn) int { return len(a.tries) - len(b.tries) })
	if !evenBusy && len(c.tries) > 0 && len(p.connections) < maxConnections && !p.atLimit {
		return nil
	}
	c.tries[t] = true
	t.progress()
	return c
}

func (p *sftpPool) release(c *sftpConn, t *try) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(c.tries, t)
}

func (p *sftpPool) add(t *try) error {
	c, err := p.connect(t.ctx)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.atLimit = err != nil; err != nil {
		return err
	}
	if p.closed {
		c.Close()
		return fs.ErrClosed
	}
	p.connections = append(p.connections, c)
	return nil
}

func (p *sftpPool) connect(ctx context.Context) (*sftpConn, error) {
	client, err := p.dialer.dial(ctx)
	if err != nil {
		return nil, err
	}
	c := &sftpConn{pool: p, ssh: client, tries: map[*try]bool{}}
	defer context.AfterFunc(ctx, func() { c.Close() })()
	if err := c.start(); err != nil {
		c.Close()
		return nil, fmt.Errorf("%w: %s accepts the login, but SFTP does not start: %w", ErrUnavailable, p.dialer.address, err)
	}
	return c, nil
}

func (p *sftpPool) close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	for _, c := range p.connections {
		c.Close()
	}
	return nil
}

// sftpConn is one connection. The SFTP client reads and writes through it, so that it sees progress and loss.
type sftpConn struct {
	pool     *sftpPool
	ssh      *ssh.Client
	client   *sftp.Client
	requests io.Writer
	answers  io.Reader
	lost     atomic.Bool
	tries    map[*try]bool
}

func (c *sftpConn) start() error {
	session, err := c.ssh.NewSession()
	if err != nil {
		return err
	}
	if c.requests, err = session.StdinPipe(); err != nil {
		return err
	}
	if c.answers, err = session.StdoutPipe(); err != nil {
		return err
	}
	if err := session.RequestSubsystem("sftp"); err != nil {
		return err
	}
	c.client, err = sftp.NewClientPipe(c, c)
	return err
}

// Read counts any answer as progress of all tries: the server answers in order, so theirs have come closer.
func (c *sftpConn) Read(p []byte) (int, error) {
	n, err := c.answers.Read(p)
	if err != nil {
		c.Close()
	}
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	for t := range c.tries {
		t.progress()
	}
	return n, err
}

func (c *sftpConn) Write(p []byte) (int, error) {
	n, err := c.requests.Write(p)
	if err != nil {
		c.Close()
	}
	return n, err
}

func (c *sftpConn) Close() error {
	c.lost.Store(true)
	return c.ssh.Close()
}
