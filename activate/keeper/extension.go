package keeper

import (
	"context"
	"fmt"
	"path/filepath"
	"time"
)

// Extension lets the processes of one exclusive service keep running after the node's Lease has expired.
//
// If the machine was paused beyond the time for their stop, they are frozen instead. They resume with the next Lease, unless they are revoked before.
type Extension struct {
	Stop      time.Duration `json:"stop_ns,omitempty"` // how much later than the node's lease the stop signal is sent
	Kill      time.Duration `json:"kill_ns,omitempty"` // how much later than for the node's lease SIGKILL is sent
	Unlimited bool          `json:"unlimited,omitempty"`
	// Revoked stops the processes now: frozen ones with SIGKILL, the others gracefully.
	Revoked bool `json:"revoked,omitempty"`
}

// Extensions has a lease Extension for each service. The key is "SYSTEM/SERVICE": the last element of Spec.LogDir, and Spec.LogName.
type Extensions map[string]Extension

// leaseExtensionKey returns the service's key in Extensions. It is derived from the log's name, which every release sets in a Spec.
func (s Spec) leaseExtensionKey() string { return filepath.Base(s.LogDir) + "/" + s.LogName }

const maxLeaseExtension = 366 * 24 * time.Hour

func (all Extensions) check() error {
	for service, e := range all {
		if e.Stop < 0 || e.Kill < e.Stop || e.Kill > maxLeaseExtension {
			return fmt.Errorf("%w: invalid extension of the lease of %.130q: %v until the stop, and %v until the kill", ErrBadRequest, service, e.Stop, e.Kill)
		}
	}
	return nil
}

// Extend replaces all lease extensions, and returns when the current Lease ends, or 0 without one.
func (c *Client) Extend(ctx context.Context, all Extensions) (until time.Duration, err error) {
	rep, err := c.call(ctx, request{Op: opExtend, Extensions: all})
	return rep.LeasedUntil, err
}

func (c *leaseClock) setExtensions(all Extensions) (until time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.extensions = all
	return c.now.Until
}

// freezeIfTooLateToStop freezes a service's processes if its lease expired too long ago for a graceful stop. It reports whether they are frozen.
func (k *keeper) freezeIfTooLateToStop(in *instance, late bool) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.frozen || !late || in.state != Running || in.unleased {
		return in.frozen
	}
	err := in.family.still(true)
	k.log.Warn("freezing the processes of an exclusive service, because the node's lease (its permission to run the service) expired while the machine or the keeper process was paused", "start", in.spec.ID, "error", err)
	in.frozen = true
	return err == nil
}

// thawInstance resumes the frozen processes of a service after its lease was renewed.
func (k *keeper) thawInstance(in *instance) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if !in.frozen || in.unleased || in.state != Running {
		return
	}
	if in.frozen = false; in.thaw == nil {
		k.log.Info("resuming the frozen processes of a service, because the node's lease (its permission to run the service) has been renewed", "start", in.spec.ID, "error", in.family.still(false))
	}
}
