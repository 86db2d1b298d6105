//go:build !cgo || osusergo

package agent

// accountsAreFiles says that os/user reads only /etc/passwd and /etc/group in this build.
const accountsAreFiles = true
