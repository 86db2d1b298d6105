// Package backup copies a cluster's State, packages and snapshots to its backup remotes (S3, SFTP or a directory), and reads them back. The leader
// does all work on remotes; package plan decides which tasks are due and which backups are kept. See DESIGN.md.
package backup
