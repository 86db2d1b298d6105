package database

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"strconv"
	"strings"
)

type postgreSQL struct{}

func (postgreSQL) serverProgramNames() []string { return []string{"postgres", "postmaster"} }
func (postgreSQL) defaultPort() int             { return 5432 }

func (postgreSQL) dataDir(s Server) string {
	return cmp.Or(s.commandLineOption("data_directory"), s.commandLineOption("-D"), s.env["PGDATA"], "/var/lib/postgresql/data")
}

func (postgreSQL) corruptionMessages() []string {
	return []string{"invalid page", "could not read block", "checksum verification failed", "incorrect checksum", "missing chunk number",
		"unexpected chunk", "data is corrupt", "unexpected zero page", "could not access status of transaction", "invalid memory alloc request",
		`could not open file "base/`, `could not open file "global/`, "could not locate a valid checkpoint", damagedRelationMessage}
}

const damagedRelationMessage = "a table or an index is damaged"

func (postgreSQL) reasonCannotOpenData(s Server, files Files) string {
	image := parseMajorMinor(s.env["PG_MAJOR"])
	if convertsItself := s.env["PGTARGET"] != ""; !image.isKnown() || convertsItself { // the pgautoupgrade image converts the data of older major versions itself
		return ""
	}
	for _, dir := range append([]string{s.DataDir}, dataDirsOfOtherMajorVersions(s.DataDir, image)...) {
		switch data := parseMajorMinor(files(path.Join(dir, "PG_VERSION"))); {
		case data == image:
			return ""
		case data.isKnown():
			return fmt.Sprintf("the image has PostgreSQL %v, but the data in %s is from PostgreSQL %v", image, dir, data)
		}
	}
	return ""
}

// dataDirsOfOtherMajorVersions returns where the data of other versions may be, if the image has a directory per major version (PostgreSQL 18+).
func dataDirsOfOtherMajorVersions(dataDir string, image majorMinorVersion) []string {
	const within = 10 // how many major versions before and after the image's version are searched
	top, versioned := strings.CutSuffix(dataDir, "/"+image.String()+"/docker")
	if !versioned {
		return nil
	}
	dirs := []string{top, path.Join(top, "data")}
	for major := image.major - within; major <= image.major+within; major++ {
		dirs = append(dirs, path.Join(top, strconv.Itoa(major), "docker"))
	}
	return dirs
}

// superuserClientCommands returns two ways to log in as the superuser that the entry point has created: by socket, and by TCP.
func (postgreSQL) superuserClientCommands(ctx context.Context, s Session) []Command {
	env := []string{"PGPORT=" + s.port(), "PGOPTIONS=-c statement_timeout=0",
		"PGUSER=" + cmp.Or(s.lookupEnvOrFile(ctx, "POSTGRES_USER"), "postgres"),
		"PGPASSWORD=" + s.lookupEnvOrFile(ctx, "POSTGRES_PASSWORD", "POSTGRESQL_PASSWORD", "PGPASSWORD")}
	return []Command{{Env: env, Argv: []string{"--host=/var/run/postgresql"}}, {Env: env, Argv: []string{"--host=127.0.0.1"}}}
}

func (p postgreSQL) ping(ctx context.Context, s Session) Answer {
	const rejects = 1 // pg_isready's exit status if the server runs but rejects connections
	logins := p.superuserClientCommands(ctx, s)
	if len(s.Ports) == 0 {
		logins = logins[:1]
	}
	for _, login := range logins {
		switch res, err := s.runFirstAvailableProgram(ctx, login.withArgs("--dbname=postgres"), "pg_isready"); {
		case err == nil:
			return Serving
		case errors.Is(err, ErrNoAccess):
			return Unknown
		case res.Code == rejects:
			return Starting
		}
	}
	return Silent
}

func (postgreSQL) flushToDisk(context.Context, Session) error { return nil } // nothing to flush, because commits are in the WAL

func (p postgreSQL) findWorkingClientCommand(ctx context.Context, s Session) (_ Command, failed error) {
	for _, login := range p.superuserClientCommands(ctx, s) {
		login = login.withArgs("--no-password")
		res, err := s.runFirstAvailableProgram(ctx, login.withArgs("--dbname=template1", "-XAtc", "SHOW is_superuser"), "psql")
		if err == nil && strings.TrimSpace(res.Stdout) == "on" {
			return login, nil
		}
		failed = cmp.Or(failed, err, errors.New("POSTGRES_USER is no superuser"))
	}
	return Command{}, s.loginError(failed)
}

// verifyByReadingAllData dumps all rows. A dump reads no index, so pg_basebackup and pg_amcheck follow. They need a privilege and an extension that may be missing,
// so their errors count only if they report damage.
func (p postgreSQL) verifyByReadingAllData(ctx context.Context, s Session) error {
	login, err := p.findWorkingClientCommand(ctx, s)
	if err != nil {
		return err
	}
	quiet := login
	quiet.Discard = true
	if res, err := s.runFirstAvailableProgram(ctx, quiet, "pg_dumpall"); err != nil && containsAnyFold(res.Stderr, "max_locks_per_transaction", "pg_hba.conf") {
		return s.loginError(err)
	} else if err != nil {
		return err
	}
	everyPage := quiet.withArgs("--pgdata=-", "--format=tar", "--wal-method=none", "--checkpoint=fast")
	if _, err := s.runFirstAvailableProgram(ctx, everyPage, "pg_basebackup"); err != nil && s.ShowsDamage(err.Error()) {
		return err
	}
	const foundDamage = 2 // pg_amcheck's exit status if it has found corruption
	if res, err := s.runFirstAvailableProgram(ctx, login.withArgs("--all", "--install-missing"), "pg_amcheck"); res.Code == foundDamage && !containsAnyFold(res.Stdout, "server closed", "out of memory") {
		return fmt.Errorf("%s: %w", damagedRelationMessage, err)
	}
	return nil
}
