package state

// Supervision says how a node checks a program's health, and what it does when the program exits.
type Supervision struct {
	Restart RestartPolicy `cbor:"1,keyasint,omitempty" json:"restart,omitempty"`
	// MaxRestarts limits the number of restarts under RestartOnFailure. Zero means no limit.
	MaxRestarts  int          `cbor:"2,keyasint,omitempty" json:"max_restarts,omitempty"`
	NotifyAccess NotifyAccess `cbor:"3,keyasint,omitempty" json:"notify_access,omitempty"`
	// NoImageHealth switches the image's HEALTHCHECK off.
	NoImageHealth bool `cbor:"4,keyasint,omitempty" json:"no_image_health,omitempty"`
}

// RestartPolicy says whether a program is restarted after it exits. The empty policy always restarts it, and counts every exit as a failure.
type RestartPolicy string

// Restart policies, with Docker's names.
const (
	RestartNo        RestartPolicy = "no"
	RestartOnFailure RestartPolicy = "on-failure"
	RestartAlways    RestartPolicy = "always"
)

// NotifyAccess says which processes of a service may report its status through sd_notify.
type NotifyAccess string

// Which processes of a service may report its status through sd_notify. The first three values mean the same as in systemd.
const (
	NotifyNone NotifyAccess = "none"
	NotifyMain NotifyAccess = "main"
	NotifyAll  NotifyAccess = "all"
	// NotifyAuto is like NotifyMain, but another process may also report on itself, such as a server started by a wrapper script.
	NotifyAuto NotifyAccess = "auto"
)

// Inherits reports whether the health check defines no probe of its own, and only overrides the timing of the image's HEALTHCHECK.
func (h HealthSpec) Inherits() bool { return h.HTTP == "" && !h.TCP && len(h.Command) == 0 }
