package state

// LogDriver says where the output of a program goes. The zero value keeps it only in the node's log files.
type LogDriver string

// The log drivers, with Docker's names.
const (
	LogJournald LogDriver = "journald"
	LogSyslog   LogDriver = "syslog"
	LogNone     LogDriver = "none" // the output is not kept at all
)

// Sends reports whether the node sends the lines of its log files to a receiver.
func (d LogDriver) Sends() bool { return d == LogJournald || d == LogSyslog }

// Logging is the log driver of a service. Package logging reads its options.
type Logging struct {
	Driver LogDriver `cbor:"1,keyasint,omitempty" json:"driver,omitempty"`
	// Options has one NAME=VALUE on each line.
	Options string `cbor:"2,keyasint,omitempty" json:"options,omitempty"`
}
