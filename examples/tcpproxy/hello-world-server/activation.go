//go:build activation

package main

import (
	"errors"
	"net"
	"os"
	"strconv"
)

// listen takes the socket that the program was handed, as sd_listen_fds(3) says.
func listen() (net.Listener, error) {
	if os.Getenv("LISTEN_PID") != strconv.Itoa(os.Getpid()) || os.Getenv("LISTEN_FDS") != "1" {
		return nil, errors.New("this build must be handed one socket")
	}
	f := os.NewFile(3, "socket")
	defer f.Close()
	return net.FileListener(f)
}
