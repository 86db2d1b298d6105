// Package bigtemp chooses the directory for temporary files that may be large, such as the layers of images.
package bigtemp

import (
	"os"
	"strings"
)

const (
	defaultTempDir = "/tmp"
	diskTempDir    = "/var/tmp"
)

// Dir is os.TempDir, unless that is in /tmp and /tmp is in memory, as on Debian 13. Then it is /var/tmp, if that can be written.
func Dir() string {
	dir := os.TempDir()
	if isUsual := dir == defaultTempDir || strings.HasPrefix(dir, defaultTempDir+"/"); isUsual && isInMemory(dir) && isWritable(diskTempDir) {
		return diskTempDir
	}
	return dir
}
