package node

import (
	"net"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/starling-mail/starling/internal/config"
)

func TestListenOnTakenPath(t *testing.T) {
	t.Chdir(t.TempDir()) // the path of a socket must be short
	listen := func(path string) (net.Listener, error) {
		l := config.Listen{Address: "unix:" + path, Protocol: config.ProtocolLMTP}
		ln, err := listenOn(t.Context(), l)
		if err != nil {
			return nil, listenFault(l, err)
		}
		t.Cleanup(func() { ln.Close() })
		return ln, nil
	}

	first, err := listen("socket")
	if err != nil {
		t.Fatal(err)
	}
	_, err = listen("socket")
	if err == nil || !strings.Contains(err.Error(), "another program listens there") {
		t.Errorf("on a socket in use: %v", err)
	}

	first.(*net.UnixListener).SetUnlinkOnClose(false)
	first.Close()
	_, err = listen("socket")
	if err != nil {
		t.Errorf("on a stale socket: %v", err)
	}

	err = os.WriteFile("file", []byte("text"), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	_, err = listen("file")
	if err == nil || !strings.Contains(err.Error(), "no socket") {
		t.Errorf("on a file: %v", err)
	}
	text, _ := os.ReadFile("file")
	if string(text) != "text" {
		t.Errorf("the file has %q", text)
	}
}

func TestAdviceOnPortsIsOnlyForTCP(t *testing.T) {
	for address, want := range map[string]bool{"127.0.0.1:24": true, "unix:/run/lmtp": false} {
		err := listenFault(config.Listen{Address: address}, os.ErrPermission)
		if strings.Contains(err.Error(), "ports below 1024") != want {
			t.Error(err)
		}
	}
}

func TestAdviceOnForeignAddress(t *testing.T) {
	cause := &net.OpError{Op: "listen", Err: os.NewSyscallError("bind", syscall.EADDRNOTAVAIL)}
	err := listenFault(config.Listen{Address: "192.0.2.1:143", Protocol: config.ProtocolIMAP}, cause)
	if !strings.HasPrefix(err.Error(), "192.0.2.1:143 (imap): this machine does not have that IP address") {
		t.Error(err)
	}
}
