//go:build linux

package testcluster

import (
	"regexp"
	"strings"
)

// failedUpdateIsUndone deploys composeFile with a new password, and with a job that damages data and fails.
func failedUpdateIsUndone(p volumeProject) {
	p.write(".env", "DB_PASSWORD=hush-wrong\n")
	p.write("compose.yaml", strings.Replace(composeFile, "echo done > /data/setup", "echo half > /data/setup; exit 1", 1))
	failed := p.cli("deploy", "--yes", p.dir)
	says(p.T, failed, ExitRolledBack, "earlier values back: DB_PASSWORD", "rollback --with-state --to")
	p.prints("web", "echo $URL; cat /data/setup", "db://me:hush-two@My_DB half")

	advice := regexp.MustCompile(`rollback --with-state --to \d+`).FindString(failed.Stdout + failed.Stderr)
	deployed(p.T, p.cli(append(strings.Fields(advice), "--yes")...))
	p.prints("web", "cat /data/setup", "done")

	p.write(".env", "DB_PASSWORD=hush-three\n")
	p.write("compose.yaml", composeFile)
	deployed(p.T, p.cli("deploy", "--yes", p.dir))
	p.prints("my-db", "cat /data/row /run/secrets/key", "kept hush-three")
}
