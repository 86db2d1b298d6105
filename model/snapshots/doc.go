// Package snapshots schedules snapshots, snapshot groups, second copies, backups and verifications, and decides which snapshots and backups
// are kept, expire or are evicted from a full disk. It hides all intervals and retention rules. Its functions read State and a given
// time, and never compose a model.
package snapshots
