// Package storepath knows the paths of a Nix store, and where a package keeps them.
package storepath

import (
	"path"
	"strings"
)

const (
	// Dir is the store as programs see it.
	Dir = "/nix/store"
	// InPackage is the directory of a package that has the closure. The package's other entries are links into it.
	InPackage = ".isonomia-nix"
	// RootLink leads from Dir to "/". A package can have no absolute link, so links that leave the store go through this one.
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

// Name returns Entry without the hash.
func Name(p string) string {
	_, name, _ := strings.Cut(Entry(p), "-")
	return name
}
