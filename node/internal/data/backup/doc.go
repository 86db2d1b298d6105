// Package backup copies a cluster to its remotes, and reads it back. The leader does all work on remotes; what is due
// and what is kept is decided in package plan. See DESIGN.md.
package backup
