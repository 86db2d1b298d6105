// Package storepath parses Nix store paths, and defines where an Isonomia package keeps them.
package storepath

import (
	"path"
	"strings"
)

const (
	// Dir is the path of the Nix store, as programs see it.
	Dir = "/nix/store"
	// InPackage is the directory of a package that contains the Nix closure. The package's other entries are symlinks into it.
	InPackage = ".isonomia-nix"
	// RootLink is a symlink from Dir to "/". A package cannot contain absolute symlinks, so links that leave the Nix store go through RootLink.
	RootLink = ".root"

	hashLength = 32
	hashDigits = "0123456789abcdfghijklmnpqrsvwxyz"
	nameBytes  = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ+-._?="
)

// Entry returns the HASH-NAME of a store path, or of a path below one. It returns "" for any other text.
func Entry(p string) string {
	rest, inStore := strings.CutPrefix(p, Dir+"/")
	entry, _, _ := strings.Cut(rest, "/")
	hash, name, _ := strings.Cut(entry, "-")
	if !inStore || p != path.Clean(p) || len(hash) != hashLength || name == "" || strings.Trim(hash, hashDigits)+strings.Trim(name, nameBytes) != "" {
		return ""
	}
	return entry
}

// Name returns the NAME of a Nix store path of the form /nix/store/HASH-NAME.
func Name(p string) string {
	_, name, _ := strings.Cut(Entry(p), "-")
	return name
}
