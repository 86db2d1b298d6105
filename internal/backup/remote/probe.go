package remote

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"
)

// ProbePrefix begins the names of Probe's scratch objects. Users of a Store ignore what is below it.
const ProbePrefix = "probe/"

const (
	probeSize     = 70_000 // more than a chunk of a signed upload, and than an SFTP packet
	probeTimeout  = 15 * time.Second
	probeRetryFor = 3 * time.Second // somebody is waiting
)

// Report is what Probe has found.
type Report struct {
	Versioned  bool     `json:"versioned"`          // the bucket keeps what is overwritten or deleted
	ObjectLock bool     `json:"object_lock"`        // Options.Lock was given, and a lock held
	Warnings   []string `json:"warnings,omitempty"` // for the person who adds the remote
}

func (r *Report) warn(text string) { r.Warnings = append(r.Warnings, text) }

// Probe makes the directory or bucket if it is absent, and tries on a scratch object all that backups need. With
// Options.Lock it fails unless a lock really holds.
func Probe(ctx context.Context, u URL, login Login, options Options) (Report, error) {
	options.Create, options.UploadRate, options.DownloadRate = true, 0, 0
	options.Timeout, options.RetryFor = cmp.Or(options.Timeout, probeTimeout), cmp.Or(options.RetryFor, probeRetryFor)
	if options.Lock > 0 {
		options.Lock = probeLock
	}
	s, err := open(ctx, u, login, options)
	if err != nil {
		return Report{}, err
	}
	defer s.Close()
	p := &probe{store: s, name: ProbePrefix + rand.Text(), data: make([]byte, probeSize)}
	_, _ = rand.Read(p.data) // never fails
	if err := p.run(ctx); err != nil {
		return Report{}, fmt.Errorf("probe %s: %w", u, err)
	}
	if login.SessionToken != "" {
		p.report.warn("the S3 login has a session token; backups will stop when the token expires")
	}
	return p.report, nil
}

type probe struct {
	*store
	name   string
	data   []byte
	report Report
}

func (p *probe) run(ctx context.Context) (err error) {
	b, isBucket := p.backend.(*bucket)
	if isBucket {
		if p.report, err = retry(ctx, p.store, b.checkSettings); err != nil {
			return err
		}
	}
	p.deleteLeftovers(ctx)
	if err := p.Put(ctx, p.name, p.data); err != nil {
		return err
	}
	if err := p.readBack(ctx); err != nil || p.options.Lock <= 0 {
		return cmp.Or(err, p.checkDelete(ctx))
	}
	if err := p.checkLock(ctx, b); err != nil {
		return fmt.Errorf("the bucket does not enforce object lock: %w", err)
	}
	p.report.ObjectLock = true
	return nil
}

// deleteLeftovers deletes what earlier probes had locked. If it fails, they only waste space.
func (p *probe) deleteLeftovers(ctx context.Context) {
	objects, _ := p.List(ctx, ProbePrefix)
	for _, o := range objects {
		if o.Size == probeSize && time.Since(o.Modified) > 2*probeLock {
			_ = p.Delete(ctx, o.Name)
		}
	}
}

func (p *probe) checkDelete(ctx context.Context) error {
	switch err := p.Delete(ctx, p.name); {
	case errors.Is(err, ErrLocked):
		p.report.warn("the bucket locks new objects automatically; unless you add the remote with object lock, Isonomia does not extend the locks of old objects that new backups still use")
		return nil
	case errors.Is(err, ErrDenied):
		p.report.warn("the login for the backup remote may not delete objects, so old backups cannot be pruned")
		return nil
	case err != nil:
		return err
	}
	if _, err := p.Get(ctx, p.name, 0, 1); !errors.Is(err, ErrNotFound) {
		return cmp.Or(err, fmt.Errorf("%s was deleted, but still exists on the remote", p.name))
	}
	return nil
}

// readBack lists the scratch object, and reads it whole and in part.
func (p *probe) readBack(ctx context.Context) error {
	listed, err := p.List(ctx, p.name)
	if err != nil {
		return err
	}
	if len(listed) != 1 {
		return fmt.Errorf("%s was written, but the remote does not list it", p.name)
	}
	if listed[0].Size != probeSize {
		return fmt.Errorf("the backup remote changes data: %d bytes were written, but the remote lists a size of %d", probeSize, listed[0].Size)
	}
	for _, r := range []struct{ offset, length int64 }{{0, 2 * probeSize}, {probeSize / 2, 100}} {
		got, err := p.Get(ctx, p.name, r.offset, r.length)
		if err != nil {
			return err
		}
		if !bytes.Equal(got, p.data[r.offset:min(r.offset+r.length, probeSize)]) {
			return fmt.Errorf("the backup remote changes data: what was read from offset %d differs from what was written", r.offset)
		}
	}
	return nil
}
