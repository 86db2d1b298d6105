//go:build linux

package testcluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"
)

const (
	appWritePace = 400 * time.Millisecond
	// appHurriedPace leaves no time between writes in which stores could be copied one by one unnoticed.
	appHurriedPace = 20 * time.Millisecond
	appReadPace    = 100 * time.Millisecond
	// shortestOutage tells an outage from a slow answer.
	shortestOutage = time.Second
)

// appUser reads a page of an application, makes one write after the other, and remembers which were confirmed.
type appUser struct {
	browser *appBrowser
	client  appClient
	page    string
	// torn are the rows that an audit has found without their files.
	torn []string

	mu        sync.Mutex // guards what follows
	next      appWrite
	confirmed []appWrite
	// unbroken is the first write after the last failure.
	unbroken appWrite
	failure  error
}

func (u *appUser) write() {
	w := u.position()
	err := u.client.write(w)
	u.mu.Lock()
	defer u.mu.Unlock()
	u.next++
	if err != nil {
		u.unbroken = u.next
		u.failure = err
		return
	}
	u.confirmed = append(u.confirmed, w)
}

// position returns the first write that has not ended.
func (u *appUser) position() appWrite {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.next
}

// awaitWrites waits for so many new writes in a row that each kind is among them.
func (u *appUser) awaitWrites(t *testing.T) {
	t.Helper()
	first := u.position() + 1
	Await(t, "writes of each kind", smokeTimeout, func() error {
		u.mu.Lock()
		defer u.mu.Unlock()
		if inRow := u.next - max(first, u.unbroken); inRow < writesPerCommit {
			return errors.Join(fmt.Errorf("%d in a row", inRow), u.failure)
		}
		return nil
	})
}

// during uses the application through a change, and until it takes writes again. It returns how long the page was out.
func (u *appUser) during(t *testing.T, writePace time.Duration, change func()) time.Duration {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	var loops sync.WaitGroup
	defer loops.Wait()
	defer stop()
	repeat := func(every time.Duration, step func()) {
		loops.Go(func() {
			for pace := time.Tick(every); ctx.Err() == nil; <-pace {
				step()
			}
		})
	}
	answers := []time.Time{time.Now()}
	repeat(writePace, u.write)
	repeat(appReadPace, func() {
		if u.browser.get(u.page, nil) == nil {
			answers = append(answers, time.Now())
		}
	})
	change()
	u.awaitWrites(t)
	u.browser.await(t, u.page)
	ended := time.Now()
	stop()
	loops.Wait()
	return timeOut(append(answers, ended))
}

// timeOut adds up the outages between answers. Without any, it returns the longest gap.
func timeOut(answers []time.Time) time.Duration {
	var sum, longest time.Duration
	for i, answer := range answers[1:] {
		gap := answer.Sub(answers[i])
		longest = max(longest, gap)
		if gap >= shortestOutage {
			sum += gap
		}
	}
	return max(sum, longest)
}

// appAudit is what has become of the confirmed writes since the last audit.
type appAudit struct {
	kept, lost []appWrite
	// torn are rows, confirmed or not, whose file is missing or wrong.
	torn []string
}

// audit reads all rows and their files. It must not run during writes.
func (u *appUser) audit(t *testing.T) (a appAudit) {
	t.Helper()
	u.browser.await(t, u.page)
	rows, err := u.client.rows()
	succeeded(t, err)
	whole := map[string]bool{}
	for name, path := range rows {
		var file []byte
		err := u.browser.get(path, &file)
		whole[name] = err == nil && bytes.Equal(file, u.client.content(name))
		if !whole[name] && !slices.Contains(u.torn, name) {
			t.Logf("the file of %s has %d bytes; error: %.100v", name, len(file), err)
			a.torn = append(a.torn, name)
		}
	}
	for _, w := range u.confirmed {
		if whole[w.String()] {
			a.kept = append(a.kept, w)
		} else {
			a.lost = append(a.lost, w)
		}
	}
	u.confirmed = slices.Clone(a.kept)
	u.torn = append(u.torn, a.torn...)
	t.Logf("%d writes kept, %d lost, %d rows without their files", len(a.kept), len(a.lost), len(a.torn))
	return a
}

func (a appAudit) wantAll(t *testing.T) {
	t.Helper()
	if len(a.lost)+len(a.torn) > 0 {
		t.Errorf("lost: %v; without their files: %v", a.lost, a.torn)
	}
}

func (a appAudit) wantAllBefore(t *testing.T, w appWrite) {
	t.Helper()
	if len(a.lost) > 0 && a.lost[0] < w {
		t.Errorf("lost %v, though all before %v were safe", a.lost, w)
	}
}

// appMoment brackets a snapshot by the writes that were under way when its command began and ended.
type appMoment struct{ earliest, latest appWrite }

// wantMoment checks that the application went back to one moment within m. Writes from resumed on may have come after that.
func (a appAudit) wantMoment(t *testing.T, m appMoment, resumed appWrite) {
	t.Helper()
	a.wantAllBefore(t, m.earliest)
	if len(a.torn) > 0 {
		t.Errorf("without their files: %v", a.torn)
	}
	last := m.latest
	if len(a.lost) > 0 {
		last = min(last, a.lost[0])
	}
	for _, w := range a.kept {
		if last < w && w < resumed {
			t.Errorf("%v is there, though the snapshot ends by %v", w, last)
		}
	}
}
