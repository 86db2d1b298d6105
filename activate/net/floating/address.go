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
	// The kernel removes a floating IP that is not renewed within addressLifetime, so a process that dies or hangs leaves no address behind.
	addressLifetime = 9 * time.Second
	renewInterval   = 3 * time.Second

	interfaceCheckInterval = 5 * time.Second // how often a node that does not hold the address rechecks its network interfaces
	errorRetryDelay        = time.Second

	// An address counts as free once this many ARP or NDP queries in a row get no answer.
	unansweredQueriesNeeded = 2
	queryTimeout            = 200 * time.Millisecond
	// Pauses between ARP or NDP queries for a taken IP. The first lets another node release it; an unrelated machine is queried ever less often.
	minQueryPause, maxQueryPause = 50 * time.Millisecond, 2 * time.Second
	// quietTimeAfterRelease is how long a node stays quiet after releasing the address, so that the requesting node can take it.
	quietTimeAfterRelease = 3 * time.Second

	initialAnnouncements = 3 // gratuitous ARP or NDP packets that are sent in quick succession for a new address, because one may be lost
	announcePause        = 300 * time.Millisecond
)

// floatingIPManager acquires, defends and releases one floating IP address on this machine, as the cluster has assigned it.
type floatingIPManager struct {
	serving.Claim
	log       *slog.Logger
	isCurrent func() bool
	stop      func()
	status    atomic.Pointer[Status]
}

func (a *floatingIPManager) run(ctx context.Context) {
	for ctx.Err() == nil {
		if err := a.reconcileOnce(ctx); err != nil && ctx.Err() == nil {
			a.status.Store(&Status{Unable: err.Error()})
			wait.For(ctx, errorRetryDelay)
		}
	}
}

// reconcileOnce acquires and holds the floating IP, or removes it, as assigned. It returns when the network interfaces should be checked again.
func (a *floatingIPManager) reconcileOnce(ctx context.Context) error {
	at, err := findInterfaceForIP(a.IP, a.Routed)
	if err != nil {
		return err
	}
	if !a.Hold || at.permanent {
		if at.present {
			at.removeIP()
		}
		a.status.Store(&Status{Held: at.permanent})
		wait.For(ctx, interfaceCheckInterval)
		return nil
	}
	var net neighbourProtocol = noopNeighbourProtocol{}
	if !a.Routed {
		if net, err = openNeighbourProtocol(at.link, a.IP); err != nil {
			return err
		}
	}
	defer net.close()
	if !at.present { // if the IP is already on the interface, this process acquired it before an in-place upgrade
		if err := a.waitUntilIPIsUnused(ctx, net); err != nil {
			return err
		}
	}
	err = a.keepRenewingAndAnnouncing(ctx, at, net)
	at.removeIP()
	a.status.Store(&Status{})
	if a.log.Info("this node has released the floating address", "err", err); err == nil {
		wait.For(ctx, quietTimeAfterRelease)
	}
	return err
}

// waitUntilIPIsUnused waits until no other machine answers for the floating IP. It asks the holder to release it only if this node's assignment is current.
func (a *floatingIPManager) waitUntilIPIsUnused(ctx context.Context, net neighbourProtocol) error {
	pauses := wait.Backoff{First: minQueryPause, Most: maxQueryPause}
	for unanswered := 0; unanswered < unansweredQueriesNeeded; unanswered++ {
		if err := net.queryIPHolder(a.isCurrent()); err != nil {
			return err
		}
		rival, err := awaitMACOfOtherHolder(ctx, net)
		if err != nil {
			return err
		}
		if rival != "" {
			a.status.Store(&Status{TakenBy: rival})
			wait.For(ctx, pauses.Next())
			for unanswered = -1; len(net.incomingMessages()) > 0; {
				<-net.incomingMessages()
			}
		}
	}
	return nil
}

// awaitMACOfOtherHolder returns the MAC address of another machine that answers for the IP address, or "" if none answers in time.
func awaitMACOfOtherHolder(ctx context.Context, net neighbourProtocol) (string, error) {
	for timeout := time.After(queryTimeout); ; {
		select {
		case <-ctx.Done():
			return "", ctx.Err()
		case <-timeout:
			return "", nil
		case w := <-net.incomingMessages():
			if !w.asksRelease {
				return w.from, w.err
			}
		}
	}
}

// keepRenewingAndAnnouncing keeps renewing and announcing the floating IP, until ctx ends or this node gives it up to another machine.
func (a *floatingIPManager) keepRenewingAndAnnouncing(ctx context.Context, at floatingIPInterface, net neighbourProtocol) error {
	a.log.Info("this node has taken the floating address", "interface", at.link.Name)
	var rival neighbourMessage
	var renewed, contested time.Time
	for round, due := 0, time.After(0); ; {
		select {
		case <-ctx.Done():
			return nil
		case w := <-net.incomingMessages():
			if w.err != nil || !a.isCurrent() {
				return w.err
			}
			if !w.asksRelease { // send gratuitous ARP or NDP again soon, because the other machine's packet has just redirected the neighbours to that machine
				rival, contested, due = w, time.Now(), time.After(time.Until(renewed.Add(announcePause)))
			}
		case <-due:
			if err := at.addOrRenewIP(); err != nil {
				return err
			}
			if err := net.announceIP(); err != nil {
				return err
			}
			if renewed = time.Now(); time.Since(contested) > addressLifetime {
				rival = neighbourMessage{}
			}
			a.status.Store(&Status{Held: true, TakenBy: rival.from})
			if round, due = round+1, time.After(renewInterval); round < initialAnnouncements {
				due = time.After(announcePause)
			}
		}
	}
}
