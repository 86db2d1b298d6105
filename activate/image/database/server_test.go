package database

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// official returns a program as the official image of a server has it.
func official(server string, env string, command ...string) Program {
	name, value, _ := strings.Cut(env, "=")
	p := Program{Entrypoint: []string{"docker-entrypoint.sh"}, Command: command, Default: []string{server}, Dir: "/data", Env: map[string]string{name: value},
		Volumes: []state.Bind{{At: "/data", Own: "data"}, {At: "/var/lib", Own: "lib"}, {At: "/var/lib/mysql", Own: "mysql"}, {At: "/ro", Own: "ro", ReadOnly: true}}}
	if len(command) == 0 {
		p.Command = p.Default
	}
	return p
}

func TestRecognise(t *testing.T) {
	named := func(e state.Engine, p Program) Program { p.Named = e; return p }
	for _, test := range []struct {
		program Program
		want    string // engine, volume and password
	}{
		{official("postgres", ""), "postgresql lib"},
		{official("postgres", "PGDATA=/data/pg", "-c", "fsync=off"), "postgresql data"},
		{official("postgres", "PGDATA=/database"), ""},
		{official("postgres", "", "postgres", "-D", "/ro"), ""},
		{official("postgres", "", "psql", "-U", "postgres"), ""},
		{official("postgres", "", "sh", "-c", "while sleep 1d; do pg_dump postgres; done"), ""},
		{official("mariadbd", "", "--binlog-format=ROW"), "mysql mysql"},
		{official("mysqld", "", "/usr/sbin/mysqld", "--datadir=/data"), "mysql data"},
		{official("valkey-server", "", "/etc/valkey.conf"), "redis data"},
		{official("redis-server", "", "/etc/s.conf", "--sentinel"), ""},
		{official("redis-server", "P=a b", "sh", "-c", "true && exec docker-entrypoint.sh redis-server \\\n --requirepass \"${P:?}\"\n"), "redis data a b"},
		{named(state.EngineNone, official("postgres", "")), ""},
		{named(state.EnginePostgreSQL, official("/run.sh", "PGDATA=/elsewhere")), "postgresql data"},
	} {
		s, _ := Recognise(test.program)
		if got := strings.TrimSpace(fmt.Sprintln(s.Engine, s.Volume.Own, s.commandLineOption("--requirepass"))); got != test.want {
			t.Errorf("%q with %v: %q, want %q", test.program.Command, test.program.Env, got, test.want)
		}
	}
}

func TestCheckData(t *testing.T) {
	const pg, my = "/var/lib/postgresql/", "/var/lib/mysql/"
	for _, test := range []struct {
		program             Program
		file, text, refusal string
	}{
		{official("postgres", "PG_MAJOR=16"), pg + "data/PG_VERSION", "16\n", ""},
		{official("postgres", "PG_MAJOR=17"), pg + "data/PG_VERSION", "16\n", "from PostgreSQL 16"},
		{official("postgres", ""), pg + "data/PG_VERSION", "16\n", ""},
		{official("postgres", "PG_MAJOR=17"), "", "", ""},
		{official("postgres", "PG_MAJOR=18", "-D", pg+"18/docker"), pg + "PG_VERSION", "17\n", "from PostgreSQL 17"},
		{official("postgres", "PG_MAJOR=19", "-D", pg+"19/docker"), pg + "18/docker/PG_VERSION", "18\n", "from PostgreSQL 18"},
		{official("mariadbd", "MARIADB_VERSION=1:10.11.2+maria"), my + "mysql_upgrade_info", "10.6.1-MariaDB", ""},
		{official("mariadbd", "MARIADB_VERSION=1:10.11.2+maria"), my + "mariadb_upgrade_info", "11.4.2-MariaDB", "from version 11.4"},
		{official("mariadbd", "MARIADB_VERSION=11.4.2"), my + "mysql.ibd", "x", "from MySQL"},
		{official("mysqld", "MYSQL_VERSION=8.4.1-1.el9"), my + "mysql.ibd", "x", ""},
		{official("mysqld", "MYSQL_VERSION=8.4.1-1.el9"), my + "mysql/global_priv.frm", "x", "from MariaDB"},
		{official("mysqld", "MYSQL_VERSION=8.4.1-1.el9"), my + "mysql_upgrade_history", `[{"version":"8.4.0"},{"version":"9.1.0"}]`, "later"},
		{official("mysqld", "MYSQL_VERSION=9.1.0-1.el9"), my + "mysql.ibd", "x", "first deploy MySQL 8.4."},
		{official("mysqld", "MYSQL_VERSION=9.1.0-1.el9"), "", "", ""},
		{official("mysqld", ""), my + "mysql.ibd", "x", ""},
		{official("mysqld", "MYSQL_VERSION=8.0.40-1.el9"), my + "mysql/plugin.frm", "x", ""},
		{official("mysqld", "MYSQL_VERSION=8.4.1-1.el9"), my + "mysql/plugin.frm", "x", "first deploy MySQL 8.0."},
		{official("mysqld", "MYSQL_VERSION=9.7.1-1.el9"), my + "mysql/plugin.frm", "x", "first deploy MySQL 8.0, then 8.4."},
		{official("mysqld", "MYSQL_VERSION=9.7.1-1.el9"), my + "mysql_upgrade_history", `[{"version":"8.4.0"}]`, ""},
		{official("mysqld", "MYSQL_VERSION=26.7.0-1.el9"), my + "mysql_upgrade_history", `[{"version":"8.4.0"},{"version":"9.6.0"}]`, "first deploy MySQL 9.7."},
		{official("mysqld", "MYSQL_VERSION=26.7.0-1.el9"), my + "mysql_upgrade_history", `[{"version":"8.4.0"},{"version":"9.7.1"}]`, ""},
		{official("mysqld", "MYSQL_VERSION=26.7.0-1.el9"), my + "mysql_upgrade_history", `[{"version":"8.4.0"},{"vers`, ""},
		{official("mariadbd", "MARIADB_VERSION=11.4.2"), my + "mysql/plugin.frm", "x", ""},
		{official("redis-server", "REDIS_VERSION=7.2.5"), "/data/dump.rdb", "REDIS0011", ""},
		{official("valkey-server", "VALKEY_VERSION=8.0.1"), "/data/dump.rdb", "REDIS0012", "has version 12"},
		{official("valkey-server", "VALKEY_VERSION=8.0.1"), "/data/dump.rdb", "VALKEY080", "only up to version 11"},
		{official("valkey-server", "VALKEY_VERSION=9.0.3"), "/data/dump.rdb", "REDIS0011", ""},
		{official("valkey-server", "VALKEY_VERSION=9.0.3"), "/data/dump.rdb", "VALKEY080", ""},
		{official("valkey-server", "VALKEY_VERSION=9.0.3"), "/data/dump.rdb", "REDIS0012", "Valkey does not read"},
		{official("valkey-server", "VALKEY_VERSION=10.0.0"), "/data/dump.rdb", "REDIS0014", "Valkey does not read"},
		{official("valkey-server", "VALKEY_VERSION=10.0.0"), "/data/dump.rdb", "VALKEY081", ""},
		{official("valkey-server", "VALKEY_VERSION=9.1.0", "--rdb-version-check", "relaxed"), "/data/dump.rdb", "REDIS0012", ""},
		{official("redis-server", "REDIS_VERSION=8.10.2"), "/data/dump.rdb", "VALKEY080", "Redis does not read"},
		{official("redis-server", "REDIS_VERSION=8.10.2"), "/data/dump.rdb", "REDIS0015", ""},
		{official("redis-server", "REDIS_VERSION=8.6.3"), "/data/dump.rdb", "REDIS0014", "only up to version 13"},
		{official("redis-server", "REDIS_DOWNLOAD_URL=https://example.org/tags/8.4.0.tar.gz"), "/data/dump.rdb", "VALKEY080", "Redis does not read"},
		{official("redis-server", ""), "/data/dump.rdb", "VALKEY080", ""},
	} {
		s, _ := Recognise(test.program)
		err := s.CheckData(func(path string) string { return map[string]string{test.file: test.text}[path] })
		if (err == nil) != (test.refusal == "") || !strings.Contains(fmt.Sprint(err), test.refusal) {
			t.Errorf("%v on %s: %v, want %q", test.program.Env, test.file, err, test.refusal)
		}
	}
}

func TestMayRefuseDataOf(t *testing.T) {
	for _, test := range []struct {
		writer, reader string
		want           bool
	}{
		{"REDIS_VERSION=7.4.1", "VALKEY_VERSION=9.0.3", true},
		{"REDIS_VERSION=9.0.0", "VALKEY_VERSION=9.0.3", true},
		{"VALKEY_VERSION=9.0.3", "REDIS_VERSION=8.8.0", true},
		{"REDIS_VERSION=7.2.5", "VALKEY_VERSION=9.0.3", false},
		{"REDIS_VERSION=7.4.1", "REDIS_VERSION=8.8.0", false},
		{"REDIS_VERSION=9.0.0", "REDIS_VERSION=9.0.1", false},
	} {
		writer, _ := Recognise(official("redis-server", test.writer))
		reader, _ := Recognise(official("redis-server", test.reader))
		if got := reader.MayRefuseDataOf(writer); got != test.want {
			t.Errorf("from %s to %s: %v", test.writer, test.reader, got)
		}
	}
}

func TestRefusedLoginIsNoDamage(t *testing.T) {
	for server, env := range map[string]string{"postgres": "POSTGRES_PASSWORD", "mysqld": "MYSQL_ROOT_PASSWORD", "redis-server": "REDIS_PASSWORD"} {
		s, _ := Recognise(official(server, env+"=hush"))
		var argv, variables string
		err := Session{Server: s, Ports: []int{1}, Console: func(_ context.Context, c Command) (Result, error) {
			argv, variables = argv+fmt.Sprint(c.Argv), variables+fmt.Sprint(c.Env)
			return Result{Stdout: "NOAUTH", Stderr: "Zugriff verweigert", Code: 2}, nil
		}}.ReadAll(t.Context())
		if !errors.Is(err, ErrNoAccess) || strings.Contains(argv, "hush") || !strings.Contains(variables, "=hush") {
			t.Errorf("%s: %v, after %s with %s", server, err, argv, variables)
		}
	}
}

func TestFindDataDirectory(t *testing.T) {
	for file, want := range map[string]string{"18/docker/global/pg_control": "PostgreSQL", "WiredTiger.turtle": "MongoDB", "photos/global/cat.jpg": ""} {
		if got := FindDataDirectory(fstest.MapFS{file: {}}); got != want {
			t.Errorf("%s: %q, want %q", file, got, want)
		}
	}
}

func TestPostgreSQLSettings(t *testing.T) {
	for command, want := range map[string]string{
		"postgres": "map[] <nil>",
		"-c Work_Mem=1MB -cssl=on --log-min-messages=a=b -p 1 -N2": "map[log_min_messages:a=b max_connections:2 port:1 ssl:on work_mem:1MB] <nil>",
		"postgres -F -c a=b":     `"-F"`,
		"postgres -c":            `"-c"`,
		"postgres x":             "not an option",
		"sh -c prepare;postgres": "not a script",
	} {
		s, _ := Recognise(official("postgres", "", strings.Fields(command)...))
		if got := fmt.Sprintln(s.PostgreSQLSettings()); !strings.Contains(got, want) {
			t.Errorf("%s: %s", command, got)
		}
	}
}

func FuzzForeignText(f *testing.F) {
	f.Add(`exec redis-server --dir "$D" '`, "REDIS0012")
	f.Add("mysqld --datadir", "60 6160\n")
	f.Fuzz(func(t *testing.T, script, text string) {
		if s, ok := Recognise(official("postgres", "PG_MAJOR="+text, "sh", "-c", script)); ok {
			_ = s.CheckData(func(string) string { return text })
			if !strings.HasPrefix(s.DataDir, s.Volume.At) {
				t.Errorf("%s is not in %s", s.DataDir, s.Volume.At)
			}
		}
		if s, ok := Recognise(official("postgres", "", strings.Split(script, " ")...)); ok {
			_, _ = s.PostgreSQLSettings()
		}
		_ = firstTableCheckError(text)
		for _, table := range quotedTableNames(text) {
			if strings.Count(table, "`")%2 != 0 {
				t.Errorf("%q has an open quote", table)
			}
		}
	})
}
