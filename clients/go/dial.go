package flin

import (
	"context"
	"fmt"
	"net"
	"syscall"
	"time"
)

// dialQuietly opens a connection for a pool of go-redis.
//
// go-redis writes each failed dial to its global logger, which floods standard error during an
// outage. This package logs outages itself, so a failed dial yields a connection whose handshake
// fails with the same error.
func (n *node) dialQuietly(ctx context.Context, _, _ string) (net.Conn, error) {
	conn, err := n.cluster.options.dial(ctx, n.settings)
	if err != nil {
		// go-redis unwraps the error of a handshake once.
		return failedConn{fmt.Errorf("%w", err)}, nil
	}
	return conn, nil
}

// failedConn stands in for a connection that could not be opened.
type failedConn struct {
	err error
}

func (c failedConn) Read([]byte) (int, error)       { return 0, c.err }
func (c failedConn) Write([]byte) (int, error)      { return 0, c.err }
func (failedConn) Close() error                     { return nil }
func (failedConn) LocalAddr() net.Addr              { return &net.TCPAddr{} }
func (failedConn) RemoteAddr() net.Addr             { return &net.TCPAddr{} }
func (failedConn) SetDeadline(time.Time) error      { return nil }
func (failedConn) SetReadDeadline(time.Time) error  { return nil }
func (failedConn) SetWriteDeadline(time.Time) error { return nil }

// SyscallConn makes the pool's health check discard the connection if it ever becomes idle.
func (c failedConn) SyscallConn() (syscall.RawConn, error) {
	return nil, c.err
}
