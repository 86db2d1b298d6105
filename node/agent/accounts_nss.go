//go:build cgo && !osusergo

package agent

// accountsAreFiles is false because os/user asks the C library in this build, and so also directories such as LDAP.
const accountsAreFiles = false
