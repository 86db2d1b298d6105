package keeper

import (
	"context"
	"syscall"
	"time"
)

const maxPause = time.Minute // the agent that asked for it may have died

// Pause freezes all processes of the start id, so that the caller can make a consistent copy of their files. They resume after
// most, after a minute at the latest, or when Pause is called with 0.
func (c *Client) Pause(ctx context.Context, id string, most time.Duration) error {
	_, err := c.call(ctx, request{Op: opPause, ID: id, Grace: most})
	return err
}

// pause implements Client.Pause in the keeper.
func (in *instance) pause(most time.Duration) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	paused := in.thaw != nil
	if paused {
		in.thaw.Stop()
		in.thaw = nil
	}
	if in.state == Exited || most == 0 && (!paused || in.frozen) {
		return nil
	}
	if most == 0 {
		return in.family.still(false)
	}
	in.thaw = time.AfterFunc(min(most, maxPause), func() { _ = in.pause(0) })
	return in.family.still(true)
}

// still sends SIGSTOP until no new process appears: a process can fork before the signal reaches it.
func (k *kin) still(yes bool) error {
	if !yes {
		k.signal(syscall.SIGCONT)
		return nil
	}
	for before := -1; ; {
		k.signal(syscall.SIGSTOP)
		now := len(k.members())
		if now == before {
			return nil
		}
		before = now
	}
}

func (s strays) still(bool) error { return nil }
