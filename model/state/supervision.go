package state

// Supervision says how a node judges a program, and what it does when that ends.
type Supervision struct {
	Restart RestartPolicy `cbor:"1,keyasint,omitempty" json:"restart,omitempty"`
	// MaxRestarts limits RestartOnFailure; 0 = no limit.
	MaxRestarts  int          `cbor:"2,keyasint,omitempty" json:"max_restarts,omitempty"`
	NotifyAccess NotifyAccess `cbor:"3,keyasint,omitempty" json:"notify_access,omitempty"`
	// NoImageHealth switches the image's HEALTHCHECK off.
	NoImageHealth bool `cbor:"4,keyasint,omitempty" json:"no_image_health,omitempty"`
}

// RestartPolicy says whether a program is started again after it has exited. With "" it is, and every exit is a failure.
type RestartPolicy string

// Restart policies, with Docker's names.
const (
	RestartNo        RestartPolicy = "no"
	RestartOnFailure RestartPolicy = "on-failure"
	RestartAlways    RestartPolicy = "always"
)

// NotifyAccess says which processes of a service speak for it by sd_notify.
type NotifyAccess string

// The first three are systemd's.
const (
	NotifyNone NotifyAccess = "none"
	NotifyMain NotifyAccess = "main"
	NotifyAll  NotifyAccess = "all"
	// NotifyAuto is NotifyMain, except that another process may speak for itself, as a server below a wrapper script does.
	NotifyAuto NotifyAccess = "auto"
)

// Inherits reports whether the check names no way to ask, and only changes the times of the image's.
func (h HealthSpec) Inherits() bool { return h.HTTP == "" && !h.TCP && len(h.Command) == 0 }
