package config

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// maxRetries bounds the retries of a health check and of a restart policy.
const maxRetries = 1000

// readSupervision reads the attributes restart and notify_access of a run block.
func (r *reader) readSupervision(d *serviceDecl, c content) {
	to := &d.Run.Launch.Supervision
	if a := c.has("notify_access"); a != nil {
		all := []string{string(state.NotifyAuto), string(state.NotifyNone), string(state.NotifyMain), string(state.NotifyAll)}
		if access := state.NotifyAccess(r.oneOf(a, all, "", "notify_access cannot be %q")); access != state.NotifyAuto {
			to.NotifyAccess = access
		}
		if d.isContainer {
			r.rep.fail(a.nameAt, "Remove notify_access, and write a health block instead.", "a container has no NOTIFY_SOCKET, so it cannot use sd_notify")
		}
	}
	text, ok := r.stringOf(c.has("restart"), "on-failure")
	if !ok {
		return
	}
	d.restartAt = c.has("restart").expr.Range()
	if to.Restart, to.MaxRestarts, ok = parseRestart(text); !ok {
		r.rep.fail(d.restartAt, `Write "no", "always", "on-failure", or "on-failure:3" with a limit from 1 to 1000.`, "restart cannot be %.40q", text)
	}
}

func parseRestart(text string) (policy state.RestartPolicy, limit int, ok bool) {
	if number, has := strings.CutPrefix(text, string(state.RestartOnFailure)+":"); has {
		limit, err := strconv.Atoi(number)
		return state.RestartOnFailure, limit, err == nil && limit >= 1 && limit <= maxRetries
	}
	policy = state.RestartPolicy(text)
	return policy, 0, policy == state.RestartNo || policy == state.RestartOnFailure || policy == state.RestartAlways
}

// completeSupervision applies a disabled health check and validates the restart policy, after all blocks of a service have been read.
func (r *reader) completeSupervision(d *serviceDecl) {
	d.Update.NoCompare = d.Update.NoCompare || d.healthDisabled
	if d.Run == nil {
		return
	}
	d.Run.Launch.Supervision.NoImageHealth = d.healthDisabled && d.HasImage()
	if d.Run.Launch.Supervision.Restart != "" && (d.Type == types.Job || d.OnDemand != nil) {
		r.rep.fail(d.restartAt, "Remove restart: a job, or a service with on_demand, is allowed to exit.", "service %q cannot have a restart policy", d.Name)
	}
}

// readHealthPolicy reads the Docker-compatible attributes of a health block. It reports whether the block must define a probe of its own.
func (r *reader) readHealthPolicy(d *serviceDecl, c content) (needsCheck bool) {
	h := d.Health
	h.Retries = r.intOf(c.has("retries"), 1, maxRetries, 0)
	h.StartPeriod = r.durationOf(c.has("start_period"), 0, 24*time.Hour, 0)
	if d.healthDisabled = r.boolOf(c.has("disabled"), false); d.healthDisabled {
		d.Health = nil
		return false
	}
	if !d.HasImage() || cmp.Or(c.has("http"), c.has("tcp"), c.has("command"), c.has("port")) != nil {
		return true
	}
	if c.has("interval") == nil { // zero keeps the interval of the image's HEALTHCHECK
		h.Interval = 0
	}
	if c.has("timeout") == nil {
		h.Timeout = 0
	}
	return false
}
