//go:build !linux

package bigtemp

func isInMemory(string) bool { return false }

func isWritable(string) bool { return false }
