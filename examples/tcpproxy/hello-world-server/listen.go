//go:build !activation

package main

import (
	"errors"
	"net"
	"os"
)

// listen opens $HOST:$PORT, as any program does.
func listen() (net.Listener, error) {
	if os.Getenv("PORT") == "" {
		return nil, errors.New("PORT is not set")
	}
	return net.Listen("tcp", net.JoinHostPort(os.Getenv("HOST"), os.Getenv("PORT")))
}
