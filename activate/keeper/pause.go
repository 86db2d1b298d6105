package keeper

import (
	"context"
	"syscall"
	"time"
)

const maxPause = time.Minute // the agent that asked for it may have died

// Pause holds all processes of the start id still, so that somebody can copy what they write to as it is at one moment. They go on after most, a
// minute at the latest, or when Pause is called again with 0. Nothing is told to them. ErrUnknownOp: the keeper is an older one.
func (c *Client) Pause(ctx context.Context, id string, most time.Duration) error {
	_, err := c.call(ctx, request{Op: opPause, ID: id, Grace: most})
	return err
}

// pause is the other end of it.
func (in *instance) pause(most time.Duration) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.thaw != nil {
		in.thaw.Stop()
		in.thaw = nil
	}
	if in.state == Exited {
		return nil
	}
	if most == 0 {
		return in.family.still(false)
	}
	in.thaw = time.AfterFunc(min(most, maxPause), func() { _ = in.pause(0) })
	return in.family.still(true)
}

// still signals until nothing new has appeared: a process can fork before it is reached.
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
