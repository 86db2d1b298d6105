package postgresql

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/dbserver"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/model/types"
)

var _ interface {
	activate.StandIn
	activate.TestLoader
} = (*Module)(nil)

// scratchOptions make a temporary server small and fast. The server exits after a crash, so that the crash is not blamed on the snapshot.
var scratchOptions = []string{"--listen_addresses=", "--shared_buffers=32MB", "--maintenance_work_mem=32MB", "--max_connections=100",
	"--fsync=off", "--full_page_writes=off", "--wal_level=minimal", "--max_wal_senders=0", "--min_wal_size=32MB", "--max_wal_size=128MB",
	"--autovacuum=off", "--jit=off", "--max_parallel_workers=0", "--max_worker_processes=0", "--restart_after_crash=off", "--log_min_messages=fatal", "--log_min_error_statement=panic"}

// serverConfig holds the settings that a temporary server copies from the real one, because they decide whether a dump loads.
type serverConfig struct {
	major, bin      string
	initdb, options []string
}

// serverConfigQuery reads the settings for a serverConfig. It scales max_locks_per_transaction to keep the size of the lock table.
const serverConfigQuery = `SELECT json_build_array(current_setting('server_version_num')::int / 10000, (SELECT setting FROM pg_config WHERE name = 'BINDIR'),
	pg_encoding_to_char(encoding), datcollate, datctype, current_setting('shared_preload_libraries'),
	current_setting('max_locks_per_transaction')::int * (current_setting('max_connections')::int / 100 + 1)) FROM pg_database WHERE datname = 'template0';`

// readConfig queries the server's configuration. If the server is down, as after a disaster, it uses defaults for the payload's version.
func (s server) readConfig(ctx context.Context, version string) (serverConfig, error) {
	rows, err := s.ask(ctx, serverConfigQuery)
	if err == nil && len(rows) == 1 {
		r := rows[0]
		return serverConfig{major: r.Text(0), bin: r.Text(1), initdb: []string{"--encoding=" + r.Text(2), "--lc-collate=" + r.Text(3), "--lc-ctype=" + r.Text(4)},
			options: []string{"--shared_preload_libraries=" + r.Text(5), "--max_locks_per_transaction=" + r.Text(6)}}, nil
	}
	if major := parseMajorVersion(version); major != "" {
		return serverConfig{major: major, initdb: []string{"--encoding=UTF8"}, options: []string{"--max_locks_per_transaction=256"}}, nil
	}
	return serverConfig{}, fmt.Errorf("%w: query the PostgreSQL server's version: %w", activate.ErrUntried, err)
}

func parseMajorVersion(text string) string {
	major, _, _ := strings.Cut(types.FindVersion(text), ".")
	return major
}

// findServerProgramDir returns the first of dirs that contains a server of b's major version.
func (b serverConfig) findServerProgramDir(ctx context.Context, scratch *dbserver.Scratch, dirs []string) (string, error) {
	for _, dir := range slices.Concat([]string{b.bin}, dirs, filepath.SplitList(runner.Path)) {
		program, err := runner.Find("postgres", dir)
		if err != nil || filepath.Dir(program) != filepath.Clean(dir) {
			continue
		}
		if said, err := runner.Output(ctx, scratch.Command(program, "--version")); err == nil && parseMajorVersion(said) == b.major {
			return dir, nil
		}
	}
	return "", fmt.Errorf("%w: this node lacks the programs postgres and initdb of PostgreSQL %s: install them, or specify their directory in the setting %s",
		activate.ErrUntried, b.major, types.PostgreSQLPrograms)
}

// TestLoad verifies a snapshot by loading it into a temporary server. See activate.TestLoader.
func (m *Module) TestLoad(ctx context.Context, in activate.Instance, p activate.Payload, dir string) error {
	return m.ServeScratch(ctx, in, p.Server, dir, func(ctx context.Context, settings map[string]string) error {
		in.Settings, in.Known, in.CarrierSockets = settings, false, ""
		return New(filepath.Join(dir, "marks")).Load(ctx, in, p)
	})
}

// ServeScratch runs an empty temporary server until use returns. See activate.StandIn.
func (m *Module) ServeScratch(ctx context.Context, in activate.Instance, version, dir string, use func(context.Context, map[string]string) error) error {
	live := serverFor(in)
	like, err := live.readConfig(ctx, version)
	if err != nil {
		return err
	}
	if err := types.CheckLoad(version, "postgresql "+like.major); err != nil {
		return err
	}
	scratch, err := dbserver.NewScratch(dir, runner.LookupUser(live.user))
	if err != nil {
		return err
	}
	defer scratch.Close()
	bin, err := like.findServerProgramDir(ctx, scratch, live.dirs)
	if err != nil {
		return err
	}
	data := filepath.Join(scratch.Dir, "data")
	initdb := append([]string{"--pgdata=" + data, "--username=" + live.user, "--auth=trust", "--no-sync", "--locale=C"}, like.initdb...)
	if err := runner.Run(ctx, scratch.Command(filepath.Join(bin, "initdb"), initdb...)); err != nil {
		return activate.Untried(err)
	}

	settings := map[string]string{}
	maps.Copy(settings, in.Settings)
	settings[types.PostgreSQLRuntimeDir.String()] = scratch.Sockets
	delete(settings, types.PostgreSQLPassword.String())
	postgres := scratch.Command(filepath.Join(bin, "postgres"), slices.Concat([]string{"-D", data, "-k", `"` + scratch.Sockets + `"`, "-p", serverOf(settings).port}, scratchOptions, like.options)...)
	ready := func(ctx context.Context) error {
		_, err := serverOf(settings).ask(ctx, "")
		return err
	}
	err = dbserver.Serve(ctx, postgres, ready, func(ctx context.Context) error { return use(ctx, settings) })
	if err != nil && like.bin == "" {
		return fmt.Errorf("%w the restore with the settings of the service's own PostgreSQL server, which does not answer; a test restore with default settings failed, but the snapshot may still be intact: %w", activate.ErrUntried, err)
	}
	return err
}
