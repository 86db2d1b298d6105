// Package timelines decides what a deployment or rollback does to the history of a service's data: which data gets a snapshot before
// an update, which snapshots a rollback restores, and when an import begins a new timeline.
package timelines
