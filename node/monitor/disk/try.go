package disk

import "path/filepath"

// TryWrite writes a page to a new file in dir, syncs it and removes it.
func TryWrite(dir string) error { return tryWriting(filepath.Join(dir, "disk.probe")) }
