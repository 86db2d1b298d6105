//go:build linux

package testcluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// writeKind is a way in which testcluster/mirrorwriter stores a number.
type writeKind string

const (
	byUpload  writeKind = "upload"
	bySQLite  writeKind = "sqlite"
	byMariaDB writeKind = "mariadb"
)

// method keeps the ingress from syncing for the databases, so that they rely on their own syncs.
func (k writeKind) method() string {
	if k == byUpload {
		return http.MethodPost
	}
	return http.MethodGet
}

// mirrorAck is a write that was acknowledged.
type mirrorAck struct {
	kind         writeKind
	number       int
	process      string
	began, ended time.Time
}

// mirrorWriters write each kind through the ingress of each node, from outside all partitions.
type mirrorWriters struct {
	kinds []writeKind
	// resting ends the writes in the background. They would keep flushing both disks, which hides what a quiet site loses.
	resting atomic.Bool

	mu      sync.Mutex
	next    int
	acks    []mirrorAck // in the order of their ends
	failure error
}

// mirrorWritePace is the mean pause of each writer. An emulated machine carries few requests.
const mirrorWritePace = 5 * time.Second

func ingressAt(t *testing.T, n *Node) *appBrowser {
	b := newAppBrowser(t, 80)
	b.node.Store(n)
	b.client.Timeout = guestBootTimeout // a late answer to a held write is what must not come
	b.client.Transport = &http.Transport{DialContext: b.dial}
	return b
}

func startMirrorWriters(t *testing.T, c *Cluster, kinds []writeKind) *mirrorWriters {
	w := &mirrorWriters{kinds: kinds}
	var loops sync.WaitGroup
	t.Cleanup(loops.Wait)
	for _, n := range c.Nodes() {
		for _, kind := range kinds {
			b := ingressAt(t, n)
			loops.Go(func() { w.run(t.Context(), b, kind) })
		}
	}
	return w
}

func (w *mirrorWriters) run(ctx context.Context, b *appBrowser, kind writeKind) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(rand.N(2 * mirrorWritePace)):
			if !w.resting.Load() {
				_ = w.write(b, kind) // awaitAcks tells
			}
		}
	}
}

func (w *mirrorWriters) write(b *appBrowser, kind writeKind) error {
	w.mu.Lock()
	w.next++
	ack := mirrorAck{kind: kind, number: w.next, began: time.Now()}
	w.mu.Unlock()
	var answer []byte
	err := b.send(kind.method(), fmt.Sprintf("/%s/%d", kind, ack.number), "", nil, &answer)
	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil {
		w.failure = err
		return err
	}
	ack.process = string(answer)
	ack.ended = time.Now()
	w.acks = append(w.acks, ack)
	return nil
}

// since returns the acknowledged writes that began after a time, and the last error of any.
func (w *mirrorWriters) since(at time.Time) ([]mirrorAck, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(w.acks), func(a mirrorAck) bool { return a.began.Before(at) }), w.failure
}

// awaitAcks waits for a write of each kind that began after a time.
func (w *mirrorWriters) awaitAcks(t *testing.T, after time.Time) {
	t.Helper()
	w.resting.Store(false)
	Await(t, "writes of each kind", mirrorTimeout, func() error {
		acks, failure := w.since(after)
		for _, kind := range w.kinds {
			if !slices.ContainsFunc(acks, func(a mirrorAck) bool { return a.kind == kind }) {
				return errors.Join(fmt.Errorf("none by %s", kind), failure)
			}
		}
		return nil
	})
}

// lost returns those of the writes that the application does not have.
func (w *mirrorWriters) lost(t *testing.T, b *appBrowser, acks []mirrorAck) (lost []string) {
	t.Helper()
	first := slices.MinFunc(acks, func(a, b mirrorAck) int { return a.number - b.number })
	for _, kind := range w.kinds {
		var list []byte
		Await(t, "the list", mirrorTimeout, func() error { return b.get(fmt.Sprintf("/%s?from=%d", kind, first.number), &list) })
		kept := map[string]bool{}
		for number := range strings.FieldsSeq(string(list)) {
			kept[number] = true
		}
		for _, a := range acks {
			if a.kind == kind && !kept[fmt.Sprint(a.number)] {
				lost = append(lost, fmt.Sprintf("%s %d of %s", kind, a.number, a.ended.Format(time.StampMilli)))
			}
		}
	}
	return lost
}

// acksAtOnce describes a write that a process has taken and acknowledged after its successor had acknowledged one; "" if there is none.
func acksAtOnce(acks []mirrorAck) string {
	replaced := map[string]time.Time{}
	newest := ""
	for _, a := range acks {
		switch at, isOld := replaced[a.process]; {
		case isOld && a.began.After(at):
			return fmt.Sprintf("%+v, though that process was replaced at %v", a, at)
		case !isOld && a.process != newest:
			replaced[newest] = a.ended
			newest = a.process
		}
	}
	return ""
}

func TestAcksAtOnce(t *testing.T) {
	t.Parallel()
	ack := func(process string, began, ended int64) mirrorAck {
		return mirrorAck{process: process, began: time.Unix(began, 0), ended: time.Unix(ended, 0)}
	}
	lateAnswer := []mirrorAck{ack("old", 1, 2), ack("new", 4, 5), ack("old", 3, 6)}
	if acksAtOnce(lateAnswer) != "" || acksAtOnce(append(lateAnswer, ack("old", 7, 8))) == "" {
		t.Error("a late answer is allowed, and a late write is not")
	}
}
