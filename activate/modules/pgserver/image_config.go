package pgserver

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"net/netip"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/runner"
)

// This file lets a server from an image keep the settings and logins that it had before it got replicas.

// savedAlterSystemFile keeps the settings that ALTER SYSTEM had made before the server got replicas.
const savedAlterSystemFile = "isonomia_altered.conf"

// ensureSuperuserSQL creates the passwordless role postgres for the private socket, since POSTGRES_USER may have renamed the first superuser.
const ensureSuperuserSQL = `DO $$BEGIN IF to_regrole('postgres') IS NULL THEN CREATE ROLE postgres SUPERUSER LOGIN; ` +
	`ELSIF NOT (SELECT rolsuper AND rolcanlogin FROM pg_roles WHERE rolname = 'postgres') THEN ` +
	`RAISE 'replicas need the role postgres as a superuser that can log in: change it, or rename it'; END IF; END$$;` + "\n"

// enforcedImageSettings extends enforcedSettings to also override what an image's own configuration says about archiving and standbys.
func (s Server) enforcedImageSettings() Settings {
	all := s.enforcedSettings()
	maps.Copy(all, Settings{"port": s.image.port, "config_file": s.Conf(configFile), "primary_conninfo": "", "restore_command": ""})
	delete(all, "wal_level") // keep the image's wal_level, which may be logical; if it is minimal, the server refuses to start
	if s.Major >= 15 {
		all["archive_library"] = ""
	}
	if host := s.In.Spec.Host; host != "" && host != "127.0.0.1" {
		all["listen_addresses"] += ",127.0.0.1"
	}
	if s.image.HasDir(defaultSocketDir) {
		all["unix_socket_directories"] += "," + defaultSocketDir
	}
	return all
}

// imageConfigIncludes returns the configuration lines that include the image's own settings. The generated settings follow, and override them.
func (s Server) imageConfigIncludes() string {
	own := Settings{"include_if_exists": filepath.Join(s.Data(), configFile)}
	if named := s.image.settings["config_file"]; strings.HasPrefix(named, s.image.DataDir+"/") { // the image's configuration file may be missing, because settings are also checked before any data exists
		own = Settings{"include_if_exists": named}
	} else if named != "" {
		own = Settings{"include": named}
	}
	const slotLimit = "max_slot_wal_keep_size"
	return Settings{slotLimit: defaultSettings(nil)[slotLimit]}.String() + own.String() + Settings{"include_if_exists": filepath.Join(s.Data(), savedAlterSystemFile)}.String()
}

// saveAlterSystemSettings copies the settings made by ALTER SYSTEM to another file, because starting the server empties the original.
func (s Server) saveAlterSystemSettings() error {
	altered, err := s.readSmallFile(alterSystemFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	kept, _ := s.readSmallFile(savedAlterSystemFile) // the error is ignored, because the file exists only in data that was exported from a replicated server
	return s.WriteData(savedAlterSystemFile, strings.TrimSpace(kept+"\n"+altered)+"\n")
}

func (s Server) hbaConfigWithImageRules() (string, error) {
	own, err := s.readSmallFile(hbaFile)
	if named := s.image.settings["hba_file"]; named != "" && path.Clean(named) != path.Join(s.image.DataDir, hbaFile) {
		own, err = runner.Output(context.Background(), s.commandInImage(runner.Command{Program: s.programPath("cat"), Args: []string{"--", named}, User: s.Owner.User()}))
	} else if errors.Is(err, fs.ErrNotExist) { // there is no data directory yet
		err = nil
	}
	return "local all,replication all trust\nhost all,replication +" + replicaGroupRole + " all scram-sha-256\n" + withoutLocalTrust(own), err
}

// withoutLocalTrust removes the pg_hba.conf rules that trust localhost, which initdb writes. In a container they admit only its own programs, but
// here they would admit everybody on the node, and every connection through the node's proxy.
func withoutLocalTrust(rules string) string {
	var kept strings.Builder
	for line := range strings.SplitSeq(strings.ReplaceAll(rules, "\\\n", ""), "\n") {
		rule, _, _ := strings.Cut(line, "#")
		words := strings.Fields(strings.ReplaceAll(rule, `"`, " "))
		if len(words) > 0 && (!slices.Contains(words, "trust") || !slices.ContainsFunc(words, isLocalHBAAddress)) {
			kept.WriteString(line + "\n")
		}
	}
	return kept.String()
}

func isLocalHBAAddress(word string) bool {
	host, _, _ := strings.Cut(word, "/")
	at, _ := netip.ParseAddr(host) // a word that is not an IP address gives the zero address, which is not a loopback
	return at.Unmap().IsLoopback() || slices.Contains([]string{"localhost", "samehost", "samenet"}, word)
}
