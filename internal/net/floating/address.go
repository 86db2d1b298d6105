package floating

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/serving"
)

const (
	// The kernel drops an address that nobody renews, so a keeper that dies or hangs leaves none behind.
	lifetime   = 9 * time.Second
	renewEvery = 3 * time.Second

	lookEvery  = 5 * time.Second // at the interfaces, by a node that does not hold the address
	retryAfter = time.Second

	// An address is free if so many questions in a row get no answer.
	questions      = 2
	answerPatience = 200 * time.Millisecond
	// A holder that was asked for the address has let go by the next question. A stranger is asked less and less often.
	firstAskPause, longestAskPause = 50 * time.Millisecond, 2 * time.Second
	// yieldFor gives the node that has asked for the address the time to take it.
	yieldFor = 3 * time.Second

	firstAnnouncements = 3 // in quick succession, for one may be lost
	announcePause      = 300 * time.Millisecond
)

// address acts on one claim.
type address struct {
	serving.Claim
	log       *slog.Logger
	isCurrent func() bool
	stop      func()
	status    atomic.Pointer[Status]
}

func (a *address) run(ctx context.Context) {
	for ctx.Err() == nil {
		if err := a.attend(ctx); err != nil && ctx.Err() == nil {
			a.status.Store(&Status{Unable: err.Error()})
			wait.For(ctx, retryAfter)
		}
	}
}

// attend acts until the machine's interfaces need another look.
func (a *address) attend(ctx context.Context) error {
	at, err := locate(a.IP, a.Routed)
	if err != nil {
		return err
	}
	if !a.Hold || at.permanent {
		if at.present {
			at.remove()
		}
		a.status.Store(&Status{Held: at.permanent})
		wait.For(ctx, lookEvery)
		return nil
	}
	var net segment = routed{}
	if !a.Routed {
		if net, err = dial(at.link, a.IP); err != nil {
			return err
		}
	}
	defer net.close()
	if !at.present { // else an earlier program of this keeper has won it
		if err := a.awaitFree(ctx, net); err != nil {
			return err
		}
	}
	err = a.hold(ctx, at, net)
	at.remove()
	a.status.Store(&Status{})
	if a.log.Info("this node has released the floating address", "err", err); err == nil {
		wait.For(ctx, yieldFor)
	}
	return err
}

// awaitFree returns when no machine answers for the address. Only a current claim asks its holder to let go.
func (a *address) awaitFree(ctx context.Context, net segment) error {
	pauses := wait.Backoff{First: firstAskPause, Most: longestAskPause}
	for unanswered := 0; unanswered < questions; unanswered++ {
		if err := net.ask(a.isCurrent()); err != nil {
			return err
		}
		rival, err := awaitRival(ctx, net)
		if err != nil {
			return err
		}
		if rival != "" {
			a.status.Store(&Status{TakenBy: rival})
			wait.For(ctx, pauses.Next())
			for unanswered = -1; len(net.heard()) > 0; {
				<-net.heard()
			}
		}
	}
	return nil
}

// awaitRival returns the hardware address of a machine that answers for the address; "" if none does in time.
func awaitRival(ctx context.Context, net segment) (string, error) {
	for timeout := time.After(answerPatience); ; {
		select {
		case <-ctx.Done():
			return "", ctx.Err()
		case <-timeout:
			return "", nil
		case w := <-net.heard():
			if !w.asks {
				return w.from, w.err
			}
		}
	}
}

// hold keeps the address until ctx ends, or until it gives way to another machine.
func (a *address) hold(ctx context.Context, at place, net segment) error {
	a.log.Info("this node has taken the floating address", "interface", at.link.Name)
	var rival word
	var renewed, contested time.Time
	for round, due := 0, time.After(0); ; {
		select {
		case <-ctx.Done():
			return nil
		case w := <-net.heard():
			if w.err != nil || !a.isCurrent() {
				return w.err
			}
			if !w.asks { // its word has just sent the neighbours there
				rival, contested, due = w, time.Now(), time.After(time.Until(renewed.Add(announcePause)))
			}
		case <-due:
			if err := at.add(); err != nil {
				return err
			}
			if err := net.announce(); err != nil {
				return err
			}
			if renewed = time.Now(); time.Since(contested) > lifetime {
				rival = word{}
			}
			a.status.Store(&Status{Held: true, TakenBy: rival.from})
			if round, due = round+1, time.After(renewEvery); round < firstAnnouncements {
				due = time.After(announcePause)
			}
		}
	}
}
