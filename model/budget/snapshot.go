package budget

import "time"

// LongestPause is how long any snapshot may freeze programs, because their clients wait.
const LongestPause = 20 * time.Second

// Allowance is what a snapshot may cost.
type Allowance struct {
	Pause time.Duration // of the programs that write the data
	Delay time.Duration // of the update that waits for the snapshot; 0 means any
	// Required says that a person has asked for the snapshot, or that data would be lost without it.
	Required bool
}

// RequiredSnapshot is the Allowance of a snapshot whose failure is an error.
func RequiredSnapshot() Allowance { return Allowance{Pause: LongestPause, Required: true} }

// DefaultCopy is the Allowance of the hourly snapshot for a second copy.
func DefaultCopy() Allowance { return Allowance{Pause: LongestPause} }

// BeforeNewProgram is the Allowance of the automatic snapshot before a new image or package, which may migrate the data.
func BeforeNewProgram() Allowance { return Allowance{Pause: LongestPause, Delay: 15 * time.Minute} }

// BeforeOtherChange is the Allowance of the automatic snapshot before any other change, and before a rollback.
func BeforeOtherChange() Allowance { return Allowance{Pause: time.Second, Delay: 10 * time.Second} }

// Forecast is what the next snapshot of some data is expected to cost.
type Forecast struct {
	Entries int64 // files and directories
	Bytes   int64 // of all files
	// Partial says that the node has not looked at all files. The figures are then lower bounds.
	Partial bool

	Walk      time.Duration // the part of the pause in which all entries are looked at
	BusyBytes int64         // of the files that are read in the pause
	BusyRead  time.Duration // the part of the pause in which they are read

	NewBytes int64         // of the files that have changed since the last snapshot
	Copy     time.Duration // for which those are copied before the pause

	Growth int64 // bytes by which the store grows
	Lack   int64 // bytes of those that the disk cannot spare, if no remote takes them
}

// Data up to this size get their snapshot however slow the machine is just now.
const (
	smallEntries = 5000
	smallBytes   = 64 << 20
)

// IsSmall reports whether the data are so few that only a stalled machine would need long for them.
func (f Forecast) IsSmall() bool {
	return !f.Partial && f.Entries <= smallEntries && f.Bytes <= smallBytes
}

// Pause returns for how long the writers are expected to stand still.
func (f Forecast) Pause() time.Duration { return f.Walk + f.BusyRead }

// Obstacle is why a snapshot is not begun.
type Obstacle int

// The obstacles.
const (
	NoObstacle Obstacle = iota
	NoRoom
	LongPause
	LongDelay
)

// Obstacle returns what keeps a snapshot from being begun. A required one is tried unless its freeze is sure to fail,
// for a forecast may be wrong.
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

// RefusedPause returns the expected pause beyond which a snapshot is not begun.
func (a Allowance) RefusedPause() time.Duration {
	if a.Required {
		return a.Pause * 3 / 2
	}
	return a.Pause
}

// PauseLimit returns after how long a pause is broken off, because its forecast was wrong.
func (a Allowance) PauseLimit(f Forecast) time.Duration {
	if f.IsSmall() {
		return LongestPause
	}
	return min(2*a.Pause, LongestPause)
}

// DelayLimit returns after how long the copy before the pause is broken off; 0 means never.
func (a Allowance) DelayLimit() time.Duration {
	if a.Delay == 0 {
		return 0
	}
	return max(2*a.Delay, time.Minute)
}
