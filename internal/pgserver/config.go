package pgserver

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// The generated files.
const (
	configFile   = "postgresql.conf"
	accessFile   = "pg_hba.conf"
	identFile    = "pg_ident.conf"
	commitsFile  = "commits.conf"
	passwdFile   = "passwd"
	programsFile = "programs" // the directory of those that ran the data last
)

// alteredFile is where ALTER SYSTEM writes, in PGDATA.
const alteredFile = "postgresql.auto.conf"

// access lets the superuser in through the private socket only.
func (s Server) access() string {
	network := "host"
	if s.requiresTLS() {
		network = "hostssl"
	}
	return `local all,replication postgres trust
local all all scram-sha-256
host all,replication postgres all reject
` + network + " all,replication all all scram-sha-256\n"
}

// Settings are PostgreSQL's, by their names in lower case.
type Settings map[string]string

var (
	settingName = regexp.MustCompile(`^[a-z_][a-z0-9_]*(\.[a-z_][a-z0-9_]*)?$`)
	quoteValue  = strings.NewReplacer(`\`, `\\`, `'`, `''`, "\n", `\n`, "\r", `\r`)
)

// String returns the lines of a configuration file.
func (all Settings) String() string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(all)) {
		fmt.Fprintf(&b, "%s = '%s'\n", name, quoteValue.Replace(all[name]))
	}
	return b.String()
}

// defaults depend on the model alone, because a standby needs limits that are as high as its primary's.
func defaults(needs map[string]int64) Settings {
	const unit = 1000 // of needs
	all := Settings{"timezone": "UTC", "log_timezone": "UTC", "lc_messages": "C", "log_line_prefix": "[%p] %q%u@%d ",
		"default_text_search_config": "pg_catalog.english", "password_encryption": "scram-sha-256", "superuser_reserved_connections": "8",
		"checkpoint_completion_target": "0.9", "max_slot_wal_keep_size": "4GB"}
	if kB := needs[state.AttrMemory] / unit >> 10; kB > 0 {
		all["shared_buffers"] = fmt.Sprint(max(kB/4, 1<<10), "kB")
		all["effective_cache_size"] = fmt.Sprint(max(kB*3/4, 1<<10), "kB")
		all["maintenance_work_mem"] = fmt.Sprint(min(max(kB/16, 1<<10), 1<<20), "kB")
		all["work_mem"] = fmt.Sprint(min(max(kB/256, 1<<10), 64<<10), "kB")
	}
	if cores := (needs[state.AttrCores] + unit - 1) / unit; cores > 0 {
		all["max_parallel_workers"] = fmt.Sprint(min(cores, 8))
		all["max_parallel_workers_per_gather"] = fmt.Sprint(min(cores/2, 4))
		all["max_parallel_maintenance_workers"] = fmt.Sprint(min(cores/2, 4))
	}
	return all
}

// owned returns the settings that a model cannot weaken.
func (s Server) owned() Settings {
	all := Settings{"fsync": "on", "full_page_writes": "on", "synchronous_commit": "on", "wal_level": "replica", "wal_log_hints": "on",
		"hot_standby": "on", "max_wal_senders": "40", "max_replication_slots": "40", "synchronous_standby_names": "",
		"data_directory": s.Data(), "hba_file": s.Conf(accessFile), "ident_file": s.Conf(identFile), "logging_collector": "off", "log_destination": "stderr",
		"archive_mode": "always", "archive_command": archiveCommand, // a standby may have to continue the chain
		// The path is relative to PGDATA, because the whole one may be too long for a socket.
		"unix_socket_directories": "../" + socketsName, "unix_socket_permissions": "0700", "unix_socket_group": "",
		"listen_addresses": cmp.Or(s.In.Spec.Host, "*")}
	for _, port := range s.In.Spec.Ports {
		all["port"] = strconv.Itoa(port)
	}
	return all
}

// strengthens reports whether a model may put value in the place of an owned one.
func strengthens(name, value, owned string) bool {
	switch name {
	case "wal_level":
		return value == "logical"
	case "synchronous_commit":
		return value == "remote_apply"
	case "max_wal_senders", "max_replication_slots":
		n, _ := strconv.Atoi(value) // 0 is not more
		least, _ := strconv.Atoi(owned)
		return n > least
	}
	return false
}

// settings returns the defaults, overridden by the model's settings, then by the owned ones, then by those of the server's role.
func (s Server) settings(role Settings) (Settings, error) {
	all, given, owned := defaults(s.In.Spec.Needs), s.In.Settings, s.owned()
	if s.image != nil {
		all, given, owned = Settings{}, s.image.settings, s.ownedInImage()
	}
	for written, value := range given {
		switch name := strings.ToLower(written); {
		case strings.HasPrefix(name, Type) && !strings.Contains(name, "."): // the module's own
		case !settingName.MatchString(name) || slices.Contains([]string{"include", "include_dir", "include_if_exists"}, name) || strings.ContainsRune(value, 0):
			return nil, fmt.Errorf("setting %q: the name or the value is not valid for PostgreSQL", written)
		case name == "max_slot_wal_keep_size" && strings.Contains(value, "-"):
			return nil, fmt.Errorf("setting %s: without a limit, the WAL that is kept for an offline replica would fill the disk", name)
		case strengthens(name, strings.ToLower(value), owned[name]):
			owned[name] = value
		default:
			all[name] = value
		}
	}
	maps.Copy(all, owned)
	maps.Copy(all, s.tlsSettings(all))
	maps.Copy(all, role)
	return all, nil
}

// WriteConfig writes the configuration. role has the settings of a primary, a standby or a recovery. A running server needs a Reload.
func (s Server) WriteConfig(role Settings) error {
	all, err := s.settings(role)
	if err == nil {
		err = s.MakeDirs()
	}
	access, inherited := s.access(), ""
	if err == nil && s.image != nil {
		inherited = s.inheritedConfig()
		access, err = s.inheritedAccess()
	}
	if err != nil {
		return err
	}
	if err := errors.Join(s.WriteConf(accessFile, access), s.prepareCertificate(all), s.WriteConf(identFile, ""), s.blockUnlessRuled(), s.prepareSpool()); err != nil {
		return err
	}
	return s.WriteConf(configFile, inherited+all.String()+Settings{"include": commitsFile}.String())
}

// forbidAlterSystem makes ALTER SYSTEM fail: it would override the commit rule, and on one node only. Before version 17 there is
// no setting for that, so a directory takes the place of the statement's temporary file.
func (s Server) forbidAlterSystem() error {
	if text, err := s.note(alteredFile); err != nil || text != "" {
		if err := s.WriteData(alteredFile, ""); err != nil {
			return err
		}
	}
	path := filepath.Join(s.Data(), alteredFile+".tmp")
	if fi, err := os.Lstat(path); err == nil && fi.IsDir() {
		return nil
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.Mkdir(path, 0o755)
}
