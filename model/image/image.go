// Package image defines how a container image is stored in a package. The command line writes this format, and the agent reads it.
//
//	image.json   Config
//	rootfs/      the files, all layers applied
//
// That is the flat format. From State version 9 on, a package has the layers instead of rootfs: see activate/image/layer.
package image

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Names in the package.
const (
	ConfigFile = "image.json"
	Root       = "rootfs"
)

// Limits on an image's configuration.
const (
	MaxConfig  = 4 << 20 // bytes of ConfigFile
	MaxVolumes = 100
	MaxLayers  = 1000
)

// Config says how to run the image. It also has the file modes, which a package cannot store.
type Config struct {
	Entrypoint []string `json:"entrypoint,omitempty"`
	Cmd        []string `json:"cmd,omitempty"`
	Env        []string `json:"env,omitempty"` // NAME=value
	Dir        string   `json:"dir,omitempty"` // working directory; absolute
	// User is the name of the image's user, and Home that user's home directory. The image's uid is not used.
	User       string   `json:"user,omitempty"`
	Home       string   `json:"home,omitempty"`
	StopSignal string   `json:"stop_signal,omitempty"` // as in state.Launch
	Volumes    []string `json:"volumes,omitempty"`     // absolute paths, in order
	Ports      []string `json:"ports,omitempty"`       // as in EXPOSE: "80/tcp"
	// Modes lists the files and directories that are not world-readable, by octal mode. Some programs insist on such modes.
	Modes map[string][]string `json:"modes,omitempty"`

	// A flat package has none of the following, so that its id stays what it was.

	Layers        []string `json:"layers,omitempty"`          // their digests, the lowest first
	Digest        string   `json:"digest,omitempty"`          // of the manifest, if there is one
	RunAs         string   `json:"run_as,omitempty"`          // as in USER: "name|uid[:group]"
	RawStopSignal string   `json:"raw_stop_signal,omitempty"` // as in STOPSIGNAL
	Health        *Health  `json:"health,omitempty"`
	Shell         []string `json:"shell,omitempty"` // as in SHELL; it runs Health
}

// Health is an image's HEALTHCHECK, with Docker's names. Zero stands for Docker's default.
type Health struct {
	Test          []string      `json:",omitempty"` // "NONE"; "CMD" and arguments; or "CMD-SHELL" and a line
	Interval      time.Duration `json:",omitempty"`
	Timeout       time.Duration `json:",omitempty"`
	StartPeriod   time.Duration `json:",omitempty"`
	StartInterval time.Duration `json:",omitempty"`
	Retries       int           `json:",omitempty"`
}

// Parse reads a ConfigFile, which is untrusted input.
func Parse(raw []byte) (c Config, err error) {
	if len(raw) > MaxConfig {
		return c, fmt.Errorf("%s has more than %d MiB", ConfigFile, MaxConfig>>20)
	}
	if err := json.Unmarshal(raw, &c); err != nil {
		return c, fmt.Errorf("read %s: %w", ConfigFile, err)
	}
	return c, c.Check()
}

// Check returns an error if the configuration is invalid.
func (c Config) Check() error {
	if len(c.Layers) > MaxLayers {
		return fmt.Errorf("the image has %d layers, more than the limit of %d", len(c.Layers), MaxLayers)
	}
	if len(c.Volumes) > MaxVolumes {
		return fmt.Errorf("the image has %d volumes, more than the limit of %d", len(c.Volumes), MaxVolumes)
	}
	for _, p := range append(slices.Clone(c.Volumes), c.Dir) {
		if p != "" && (!path.IsAbs(p) || path.Clean(p) != p || strings.ContainsRune(p, 0)) {
			return fmt.Errorf("the image's configuration has the invalid directory %q", p)
		}
	}
	if slices.Contains(c.Volumes, "/") {
		return errors.New("the image declares its root directory as a volume, which would hide all its files")
	}
	for _, e := range c.Env {
		if name, _, ok := strings.Cut(e, "="); !ok || name == "" {
			return fmt.Errorf("the image has the invalid environment variable %.40q", e)
		}
	}
	return nil
}

// Command returns the entry point followed by args, or by the image's Cmd if args is empty. bare omits the entry point.
func (c Config) Command(args []string, bare bool) []string {
	if len(args) == 0 {
		args = c.Cmd
	}
	if bare {
		return args
	}
	return slices.Concat(c.Entrypoint, args)
}

// VolumeDir returns the name of a volume's directory among the data of a service: "/var/lib/mysql" is var-lib-mysql. Different volumes have
// different ones.
func VolumeDir(volume string) string {
	return strings.NewReplacer("/", "-", "-", "%2d", "%", "%25").Replace(strings.TrimPrefix(volume, "/"))
}

// LookupUser returns the name and home directory that an /etc/passwd gives a user, which is written as in USER.
func LookupUser(passwd, user string) (name, home string) {
	user, _, _ = strings.Cut(cmp.Or(user, "0"), ":")
	for line := range strings.Lines(passwd) {
		if f := strings.Split(strings.TrimSpace(line), ":"); len(f) == 7 && (f[0] == user || f[2] == user) {
			return f[0], f[5]
		}
	}
	if _, err := strconv.Atoi(user); err != nil {
		return user, ""
	}
	return "", ""
}

// Account returns an image's /etc/passwd or /etc/group with the entry for name replaced by the result of line. A
// missing entry is added, because programs look up their own name.
func Account(text, name string, line func(old []string) []string) string {
	var b strings.Builder
	found := false
	for l := range strings.Lines(text) {
		if f := strings.Split(strings.TrimRight(l, "\n"), ":"); f[0] == name && !found {
			l, found = strings.Join(line(f), ":")+"\n", true
		}
		b.WriteString(strings.TrimRight(l, "\n") + "\n")
	}
	if !found {
		b.WriteString(strings.Join(line(nil), ":") + "\n")
	}
	return b.String()
}
