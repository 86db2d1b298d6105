// Package types is the only table of service types. The parser, the composer and each type's module use it. A module
// refers to its type as types.Git, for example, and reads its settings through the Setting values.
//
// Nothing here is part of the log format. Facts about a type that State needs are copied into each instance: see state.InstanceSpec.Copies.
package types

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
)

// Names of types.
const (
	Process     = "process"
	Job         = "job"
	SQLite      = "sqlite-database"
	Fileset     = "fileset"
	Volume      = "volume"
	PostgreSQL  = "postgresql-database"
	MySQL       = "mysql-database"
	Git         = "git-repository"
	Subversion  = "subversion-repository"
	Redis       = "redis"
	Echo        = "echo"
	Package     = "package"      // files for others, or for people
	SystemdUnit = "systemd-unit" // whatever the machine's systemd runs
	Dysnomia    = "dysnomia"     // an executable with Dysnomia's protocol
)

// PostgreSQLServer is a server that Isonomia runs and replicates. It carries services of the type PostgreSQL.
const PostgreSQLServer = "postgresql"

// Mirror is the disk that carries a model's mirrored states. The parser adds it, and no model may name it.
const Mirror = "mirror"

// Wrapper is Dysnomia's module for packages that manage themselves. As a type it is short for Dysnomia with that module.
const Wrapper = "wrapper"

// ProcessState is the name of the output with a process's state directory.
const ProcessState = "state"

// Type describes a type of service.
type Type struct {
	Settings []Setting // those that a model may give
	Any      bool      // it may give others, too
	Outputs  []Output  // values that dependents can use

	Ports    int     // how many a service has; -1: any number
	Stateful bool    // its services have managed state unless the model says otherwise
	StateIn  Setting // if set, a service has state only if it gives this setting
	StateDir bool    // all of the state is in the service's state directory
	Live     bool    // a consistent copy can be made while it runs
	Migrates bool    // its packages may have migrations
	Password Setting // the setting with the service's password, which the cluster generates if it is not given
	Owner    bool    // its files belong to a user of the service's own, where the agent is root
	login    server  // for the output LoginURL

	// The abilities of a server. Its module has the contracts for the first three: see activate.Replicator, Archiver and Carrier.
	Replicates bool    // it can have replicas, and moves by a switchover
	Archives   bool    // while it runs, its snapshots are chains of WAL, which can be restored to any time
	Carries    string  // the type of the services whose states lie in its own
	ReadPort   bool    // its replicas answer queries, at a port of their own
	Major      Setting // if set, its data belong to the major version that the planner puts there
}

// HasMajor reports whether the data of the type belong to a major version.
func (t Type) HasMajor() bool { return t.Major != Setting{} }

// Setting is a setting of a type, with its default.
type Setting struct{ name, fallback string }

// Settings.
var (
	FilesetStateDirs = Setting{"stateDirs", ""}
	FilesetTargetDir = Setting{"targetDir", ""}

	PackageTargetDir = Setting{"targetDir", ""}

	// Adopt lets a service take over a database that already exists.
	Adopt = Setting{"adopt", ""}
	// SQLRights says how far the SQL files of a package reach: SQLDatabase or SQLServer.
	SQLRights = Setting{"sqlRights", ""}

	// Locale is that of a new database, and of an imported one whose dump records none.
	Locale = Setting{"locale", ""}

	PostgreSQLDatabase   = Setting{"postgresqlDatabase", ""} // default: the service's name
	PostgreSQLPassword   = Setting{"postgresqlPassword", ""}
	PostgreSQLPort       = Setting{"postgresqlPort", "5432"}
	PostgreSQLPrograms   = Setting{"postgresqlPrograms", ""}
	PostgreSQLRuntimeDir = Setting{"postgresqlRuntimeDir", "/var/run/postgresql"}
	PostgreSQLUsername   = Setting{"postgresqlUsername", "postgres"}

	MySQLDatabase = Setting{"mysqlDatabase", ""} // default: the service's name
	MySQLPassword = Setting{"mysqlPassword", ""}
	MySQLPort     = Setting{"mysqlPort", "3306"} // for LoginURL: the module uses the socket
	MySQLPrograms = Setting{"mysqlPrograms", ""}
	MySQLSocket   = Setting{"mysqlSocket", "/run/mysqld/mysqld.sock"}
	MySQLUsername = Setting{"mysqlUsername", "root"}

	GitDefaultBranch = Setting{"gitDefaultBranch", "main"}
	GitPrograms      = Setting{"gitPrograms", ""}

	SubversionPrograms = Setting{"subversionPrograms", ""}

	DysnomiaModule   = Setting{"module", ""}
	DysnomiaDeadline = Setting{"deadline", ""} // of one operation

	RedisPassword = Setting{"redisPassword", ""}
	RedisPrograms = Setting{"redisPrograms", ""}
)

// table has all types.
var table = map[string]Type{
	Process: {Ports: -1, StateDir: true, Owner: true, Outputs: []Output{{Name: ProcessState, Local: true, Below: "."}}},
	Job:     {StateDir: true, Owner: true},
	SQLite: {Stateful: true, Migrates: true, StateDir: true, Live: true, Owner: true,
		Outputs: []Output{{Name: "path", Local: true, Below: "live/database.sqlite"}}},
	Fileset: {Stateful: true, StateIn: FilesetStateDirs, StateDir: true, Owner: true,
		Settings: []Setting{FilesetStateDirs, FilesetTargetDir},
		Outputs:  []Output{{Name: "path", Local: true, Setting: FilesetTargetDir, Below: "files"}}},
	PostgreSQL: {Stateful: true, Migrates: true, Live: true,
		Settings: []Setting{Adopt, Locale, PostgreSQLDatabase, PostgreSQLPassword, PostgreSQLPort, PostgreSQLPrograms, PostgreSQLRuntimeDir, PostgreSQLUsername, SQLRights},
		Outputs: []Output{{Name: "database", Setting: PostgreSQLDatabase}, {Name: "port", Setting: PostgreSQLPort},
			{Name: "socket", Local: true, Setting: PostgreSQLRuntimeDir}, {Name: "user", Setting: PostgreSQLUsername}, {Name: LoginURL, login: true},
			{Name: LoginPassword, Optional: true}, {Name: ReadURL, Optional: true}},
		login: server{"postgres", PostgreSQLDatabase, PostgreSQLPort}},
	PostgreSQLServer: {Any: true, Stateful: true, StateDir: true, Live: true, Owner: true, Ports: 1, Settings: []Setting{PostgreSQLCollations, PostgreSQLPrograms, PostgreSQLTLS},
		Replicates: true, Archives: true, Carries: PostgreSQL, ReadPort: true, Major: PostgreSQLVersion},
	MySQL: {Stateful: true, Migrates: true, Live: true,
		Settings: []Setting{Adopt, MySQLDatabase, MySQLPassword, MySQLPort, MySQLPrograms, MySQLSocket, MySQLUsername, SQLRights},
		Outputs: []Output{{Name: "database", Setting: MySQLDatabase}, {Name: "socket", Local: true, Setting: MySQLSocket}, {Name: LoginURL, login: true},
			{Name: LoginUser, Optional: true}, {Name: LoginPassword, Optional: true}, {Name: LoginPort, Optional: true}},
		login: server{"mysql", MySQLDatabase, MySQLPort}},
	Git: {Stateful: true, StateDir: true, Live: true, Owner: true,
		Settings: []Setting{GitDefaultBranch, GitPrograms},
		Outputs:  []Output{{Name: "path", Local: true, Below: "live"}}},
	Subversion: {Stateful: true, StateDir: true, Live: true, Owner: true,
		Settings: []Setting{SubversionPrograms},
		Outputs:  []Output{{Name: "path", Local: true, Below: "live"}, {Name: "url", Local: true, Below: "live", scheme: "file"}}},
	Volume:      {Stateful: true, StateDir: true, Owner: true},
	Mirror:      {Stateful: true, Replicates: true},
	Echo:        {Owner: true},
	SystemdUnit: {Any: true, Ports: -1},
	Package:     {Settings: []Setting{PackageTargetDir}},
	Redis: {Stateful: true, StateDir: true, Live: true, Owner: true, Ports: 1, Password: RedisPassword,
		Settings: []Setting{RedisPassword, RedisPrograms},
		Outputs: []Output{{Name: LoginPassword, Setting: RedisPassword},
			{Name: LoginURL, Optional: true}, {Name: LoginUser, Optional: true}, {Name: LoginDatabase, Optional: true}}},
	Dysnomia: {Any: true, Live: true, Settings: []Setting{DysnomiaModule, DysnomiaDeadline}},
}

// Runs reports whether services of a type have a program of their own: a run block.
func Runs(name string) bool { return name == Process || name == Job }

// Names returns the names of all types that a model may have, sorted.
func Names() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(table)), func(name string) bool { return name == Mirror })
}

// Known returns a type by its name, and whether there is one.
func Known(name string) (Type, bool) { t, ok := table[name]; return t, ok }

// Of returns a type by its name, or the zero Type for an unknown name.
func Of(name string) Type { return table[name] }

// String returns the setting's name in a model.
func (s Setting) String() string { return s.name }

// In returns the setting's value among settings, or its default.
func (s Setting) In(settings map[string]string) string { return cmp.Or(settings[s.name], s.fallback) }

// SettingNames returns the names of the type's settings, in order.
func (t Type) SettingNames() []string { return names(t.Settings, Setting.String) }

// Output is a value that dependents use as dep.ALIAS.NAME. It is the value of Setting if that is given, else a path or a default.
type Output struct {
	Name    string
	Local   bool    // it means something on the instance's node only
	Setting Setting // a zero one: none
	Below   string  // the path, in the service's state directory
	scheme  string  // of the URL that is made of the path
	login   bool    // the cluster makes a login for each service that uses it: see LoginURL
	// Optional says that it exists only for a service that names it. The composer computes it.
	Optional bool
}

// LoginURL is the name of the output with a database's connection URL. Each service that uses it gets its own login,
// for that database only.
const LoginURL = "url"

// Values of the setting SQLRights.
const (
	SQLDatabase = "database"
	SQLServer   = "server"
)

// LoginMark separates the database from the service in a login. It is unlikely to occur in other role names.
const LoginMark = "~"

const maxRole = 63 // bytes that PostgreSQL keeps of the name of a role

// Login returns the name under which a service logs in to a database. It appears in the server's log.
func Login(database, service string) string {
	if room := maxRole - len(database) - len(LoginMark); len(service) > room {
		sum := sha256.Sum256([]byte(service))
		service = hex.EncodeToString(sum[:])[:max(room, 0)]
	}
	return database + LoginMark + service
}

// UsersRole names the role of a database that its logins share. With earlier releases all services logged in as this.
func UsersRole(database string) string { return database + ".user" }

// HostPort returns an address as in URLs: IPv6 in brackets.
func HostPort(host, port string) string {
	if strings.Contains(host, ":") {
		host = "[" + host + "]"
	}
	return host + ":" + port
}

// URL returns the output LoginURL of a database service, for the service named user. password may be a placeholder.
func (t Type) URL(service, user, host, password string, settings map[string]string) string {
	database := t.Database(service, settings)
	return t.login.scheme + "://" + escapePath(Login(database, user)) + ":" + password + "@" + HostPort(host, t.login.port.In(settings)) + "/" + escapePath(database)
}

// Database returns the name of a service's database on its server, for a type that HasLogin.
func (t Type) Database(service string, settings map[string]string) string {
	return cmp.Or(t.login.database.In(settings), service)
}

// server says how a database is reached from elsewhere.
type server struct {
	scheme         string
	database, port Setting
}

// HasLogin reports whether services of the type have the output LoginURL with a login for each user.
func (t Type) HasLogin() bool {
	return slices.ContainsFunc(t.Outputs, func(o Output) bool { return o.login })
}

// OutputNames returns the names of the type's outputs, in order.
func (t Type) OutputNames() []string {
	return names(t.Outputs, func(o Output) string { return o.Name })
}

// Output finds one by its name.
func (t Type) Output(name string) (Output, bool) {
	i := slices.IndexFunc(t.Outputs, func(o Output) bool { return o.Name == name })
	if i < 0 {
		return Output{}, false
	}
	return t.Outputs[i], true
}

// Values returns the outputs of a service of the type. Where stateDir is "", because it is not known, those that need it are left out.
func (t Type) Values(service, stateDir string, settings map[string]string) map[string]string {
	out := map[string]string{}
	for _, o := range t.Outputs {
		if v := o.value(service, stateDir, settings); v != "" {
			out[o.Name] = v
		}
	}
	return out
}

func (o Output) value(service, stateDir string, settings map[string]string) string {
	set := settings[o.Setting.name]
	switch {
	case o.login, o.Optional:
		return "" // it depends on more
	case set != "" && o.Below != "":
		return path.Clean(set)
	case set != "":
		return set
	case o.Below == "":
		return cmp.Or(o.Setting.fallback, service)
	case stateDir == "":
		return ""
	case o.scheme != "":
		return o.scheme + "://" + escapePath(path.Join(stateDir, o.Below))
	}
	return path.Join(stateDir, o.Below)
}

// SocketDir has the Unix sockets of services, below a node's data directory.
const SocketDir = "sockets"

// InstanceSocket returns the path on which one instance listens, behind the Unix socket at address.
func InstanceSocket(address string, port int) string { return address + "." + strconv.Itoa(port) }

// StatePath returns where a service's state is, below a node's data directory.
func StatePath(system, service string) string { return path.Join("state", system, service) }

// MirroredStates is the directory with the states that lie on a mirror, beside the system's other states.
const MirroredStates = "mirror-disk@mirror/mount/state"

// MirroredStatePath is StatePath for a state that lies on its system's mirror.
func MirroredStatePath(system, service string) string {
	return path.Join(StatePath(system, MirroredStates), service)
}

// escapePath escapes what cannot stand in the path of a URL, as net/url does.
func escapePath(p string) string {
	const plain = "-_.~$&+,/:;=@"
	var b strings.Builder
	for _, c := range []byte(p) {
		if c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || strings.IndexByte(plain, c) >= 0 {
			b.WriteByte(c)
			continue
		}
		const hex = "0123456789ABCDEF"
		b.Write([]byte{'%', hex[c>>4], hex[c&15]})
	}
	return b.String()
}

func names[T any](all []T, name func(T) string) []string {
	out := make([]string, len(all))
	for i, v := range all {
		out[i] = name(v)
	}
	slices.Sort(out)
	return out
}

// HasPlainFiles reports whether the snapshot of a type is its directory as it is, of which no tool knows more than the hashes.
func HasPlainFiles(typ string) bool {
	return typ == Process || typ == Job || typ == Fileset || typ == Volume
}
