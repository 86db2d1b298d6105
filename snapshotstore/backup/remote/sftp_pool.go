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

// maxConnections limits the connections to one SFTP server. Several are needed because SSH's window allows only 2 MiB in flight on each.
const maxConnections = 4

// sftpPool shares connections to one SFTP server among operations. It opens another connection when all are busy.
type sftpPool struct {
	dialer  sshDialer
	dialing chan struct{} // capacity 1: full while a connection is being opened

	mu          sync.Mutex // guards the fields below, and each connection's set of running attempts
	connections []*sftpConn
	atLimit     bool // the server has refused an additional connection
	closed      bool
}

func newSFTPBackend(u URL, login Login) (*fileBackend, error) {
	dialer, err := newSSHDialer(u, login)
	return &fileBackend{root: u.Path, fileSystemProvider: &sftpPool{dialer: dialer, dialing: make(chan struct{}, 1)}}, err
}

func (p *sftpPool) withFileSystem(t *operationAttempt, op func(fileSystem) error) error {
	c, err := p.acquireConnection(t)
	if err != nil {
		return err
	}
	defer p.releaseConnection(c, t)
	defer context.AfterFunc(t.ctx, func() {
		if errors.Is(context.Cause(t.ctx), errStalled) {
			c.Close()
		}
	})()
	switch err = op(sftpFiles{c.client}); {
	case c.lost.Load(): // report a lost connection even if op returned no error: the SFTP library mistakes a closed connection for the end of a listing
		return fmt.Errorf("%w: the connection to %s was lost", ErrUnavailable, p.dialer.address)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w for user %s: %w", ErrDenied, p.dialer.user, err)
	}
	return err
}

func (p *sftpPool) acquireConnection(t *operationAttempt) (*sftpConn, error) {
	select {
	case p.dialing <- struct{}{}:
	default:
		if c := p.takeLeastBusyConnection(t, true); c != nil {
			return c, nil
		}
		select {
		case p.dialing <- struct{}{}:
		case <-t.ctx.Done():
			return nil, t.ctx.Err()
		}
	}
	defer func() { <-p.dialing }()
	if c := p.takeLeastBusyConnection(t, false); c != nil {
		return c, nil
	}
	err := p.addConnection(t)
	if c := p.takeLeastBusyConnection(t, true); c != nil {
		return c, nil
	}
	if err == nil {
		err = fmt.Errorf("%w: %s has closed the connection", ErrUnavailable, p.dialer.address)
	}
	return nil, err
}

// takeLeastBusyConnection assigns t to the least busy connection. Unless evenBusy is set, it returns nil if opening a new connection would be better.
func (p *sftpPool) takeLeastBusyConnection(t *operationAttempt, evenBusy bool) *sftpConn {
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
	t.reportProgress()
	return c
}

func (p *sftpPool) releaseConnection(c *sftpConn, t *operationAttempt) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(c.tries, t)
}

func (p *sftpPool) addConnection(t *operationAttempt) error {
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
	c := &sftpConn{pool: p, ssh: client, tries: map[*operationAttempt]bool{}}
	defer context.AfterFunc(ctx, func() { c.Close() })()
	if err := c.startSFTPClient(); err != nil {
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

// sftpConn is one SSH connection of the pool. The SFTP client's traffic passes through it, so that it notices progress and a lost connection.
type sftpConn struct {
	pool     *sftpPool
	ssh      *ssh.Client
	client   *sftp.Client
	requests io.Writer
	answers  io.Reader
	lost     atomic.Bool
	tries    map[*operationAttempt]bool
}

func (c *sftpConn) startSFTPClient() error {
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

// Read counts any response as progress for all operations on the connection, because the server answers requests in order.
func (c *sftpConn) Read(p []byte) (int, error) {
	n, err := c.answers.Read(p)
	if err != nil {
		c.Close()
	}
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	for t := range c.tries {
		t.reportProgress()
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
