package budget

import "time"

// LongestPause is the longest time for which a snapshot may freeze a service's processes, whose clients wait meanwhile.
const LongestPause = 20 * time.Second

// Allowance limits how long a snapshot may pause a service or delay an update.
type Allowance struct {
	Pause time.Duration // longest freeze of the processes that write the data
	Delay time.Duration // longest delay of the update that waits for the snapshot; 0 means no limit
	// Required is set if a user asked for the snapshot, or if data would be lost without it.
	Required bool
}

// RequiredSnapshot returns the time limits for a snapshot whose failure is an error.
func RequiredSnapshot() Allowance { return Allowance{Pause: LongestPause, Required: true} }

// DefaultCopy returns the time limits for the hourly snapshot that is stored on a second node.
func DefaultCopy() Allowance { return Allowance{Pause: LongestPause} }

// OptionalBeforeUpdate returns the time limits for the automatic snapshot before a rollback, or before an update that keeps the image or package.
func OptionalBeforeUpdate() Allowance { return Allowance{Pause: time.Second, Delay: 10 * time.Second} }

// Forecast estimates the time and disk space that the next snapshot of a service's data will take.
type Forecast struct {
	Entries int64 // number of files and directories
	Bytes   int64 // total size of all files
	// Partial is set if the node has not scanned all files. The figures are then lower bounds.
	Partial bool

	Walk      time.Duration // the part of the service's pause that is spent scanning all files and directories
	BusyBytes int64         // size of the files that must be read while the service is paused
	BusyRead  time.Duration // the part of the service's pause that is spent reading BusyBytes

	NewBytes int64         // size of the files that have changed since the last snapshot
	Copy     time.Duration // time to copy NewBytes, before the service is paused

	Growth int64 // bytes by which the snapshot store grows
	Lack   int64 // bytes of Growth that do not fit on the disk, if no backup remote can take them
}

// Data up to this size is always snapshotted, however slow the machine currently is.
const (
	smallDataMaxFiles = 5000
	smallDataMaxBytes = 64 << 20
)

// IsSmall reports whether there is so little data that only a stalled machine would take long to snapshot it.
func (f Forecast) IsSmall() bool {
	return !f.Partial && f.Entries <= smallDataMaxFiles && f.Bytes <= smallDataMaxBytes
}

// Pause returns how long the processes that write the data are expected to be frozen.
func (f Forecast) Pause() time.Duration { return f.Walk + f.BusyRead }

// Obstacle is the reason why a snapshot is not started.
type Obstacle int

// Values of Obstacle: none, too little disk space, too long a pause of the service, or too long a delay of an update.
const (
	NoObstacle Obstacle = iota
	NoRoom
	LongPause
	LongDelay
)

// Obstacle returns why the forecast snapshot should not be started. Forecasts can be wrong, so a required snapshot is tried unless its pause is far
// over the limit.
func (a Allowance) Obstacle(f Forecast) Obstacle {
	switch {
	case f.Lack > 0 && !a.Required:
		return NoRoom
	case f.IsSmall():
		return NoObstacle
	case f.Pause() > a.RefusedPause():
		return LongPause
	case a.Delay > 0 && f.Copy > a.Delay:
		return LongDelay
	}
	return NoObstacle
}

// RefusedPause returns the expected pause above which a snapshot is not started.
func (a Allowance) RefusedPause() time.Duration {
	if a.Required {
		return a.Pause * 3 / 2
	}
	return a.Pause
}

// PauseLimit returns the time after which a running pause is aborted, in case the forecast was wrong.
func (a Allowance) PauseLimit(f Forecast) time.Duration {
	if f.IsSmall() {
		return LongestPause
	}
	return min(2*a.Pause, LongestPause)
}

// DelayLimit returns the time after which the copying that precedes the pause is aborted. 0 means no limit.
func (a Allowance) DelayLimit() time.Duration {
	if a.Delay == 0 {
		return 0
	}
	return max(2*a.Delay, time.Minute)
}
