package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"reflect"
	"strings"
	"syscall"

	"github.com/starling-mail/starling/mailbox"
)

// Listen opens the control socket at path with mode 0600. It replaces a socket that a killed server
// has left behind, but not one on which another server listens.
func Listen(path string) (net.Listener, error) {
	other, err := net.Dial("unix", path)
	if err == nil {
		other.Close()
		return nil, fmt.Errorf("another server listens on %s: give each its own server.control_socket", path)
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	config := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) (err error) {
		// On Linux, bind creates the file with the mode of the socket. So other users cannot
		// connect, not even for a moment.
		if e := c.Control(func(fd uintptr) { err = syscall.Fchmod(int(fd), 0o600) }); e != nil {
			return e
		}
		return err
	}}
	ln, err := config.Listen(context.Background(), "unix", path)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	return ln, nil
}

// A Client is a Service that lets a running server do the work, by HTTP over its control socket.
type Client struct{ *Service }

// Dial returns a Client for the control socket at path. It returns an error if no server listens
// there.
func Dial(ctx context.Context, path string) (*Client, error) {
	var dialer net.Dialer
	conn, err := dialer.DialContext(ctx, "unix", path)
	if err != nil {
		return nil, err
	}
	conn.Close()
	transport := &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return dialer.DialContext(ctx, "unix", path)
		},
	}
	client := &http.Client{Transport: transport, CheckRedirect: refuseRedirect}
	s := &server{http: client, handlers: make(map[reflect.Type]*handler)}
	for i := range operations {
		s.handlers[operations[i].request] = &operations[i]
	}
	return &Client{&Service{server: s, Closing: func() error {
		s.http.CloseIdleConnections()
		return nil
	}}}, nil
}

// refuseRedirect keeps a request from becoming another operation. The server redirects only paths
// that it has cleaned: DELETE /v1/users/ada/devices/.. would remove the user.
func refuseRedirect(*http.Request, []*http.Request) error {
	return errNoName
}

var errNoName = &mailbox.Error{Kind: mailbox.Cannot, Op: "check arguments", Text: `a name or ID is empty, "." or ".."`}

// A server is a running server, as a Client sees it.
type server struct {
	http     *http.Client
	handlers map[reflect.Type]*handler // by the type of the operation
}

// send asks the server to carry out an operation. subjects may be nil.
func (s *server) send(ctx context.Context, operation any, subjects *Subjects) (*http.Response, error) {
	h := s.handlers[reflect.TypeOf(operation)]
	method, _, _ := strings.Cut(h.route, " ")
	b, err := json.Marshal(operation)
	if err != nil {
		return nil, err
	}
	path := h.path(operation)
	if strings.HasSuffix(path, "/") { // the server would not know such a route
		return nil, errNoName
	}
	header := http.Header{"Content-Type": {"application/json"}}
	setAccount(header, subjects.accountOf(operation))
	resp, err := s.request(ctx, method, path, header, bytes.NewReader(b))
	if err == nil {
		subjects.note(operation, accountIn(resp.Header))
	}
	return resp, err
}

// do sends a request and returns the response. If the server reports a failure, do returns it as an
// error. The caller closes the body of the response.
func (s *server) do(ctx context.Context, method, path, contentType string, body io.Reader) (*http.Response, error) {
	return s.request(ctx, method, path, http.Header{"Content-Type": {contentType}}, body)
}

// request is do with any header fields.
func (s *server) request(ctx context.Context, method, path string, header http.Header, body io.Reader) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://control"+path, body)
	if err != nil {
		return nil, err
	}
	req.Header = header
	resp, err := s.http.Do(req)
	if err != nil {
		err = errors.Unwrap(err) // without the URL of the url.Error, which means nothing to users
		if errors.Is(err, io.EOF) {
			err = fmt.Errorf("%w: the server stopped before it answered. "+
				"When it runs again, repeat the command unless its work is done", err)
		}
		return nil, fmt.Errorf("control socket: %w", err)
	}
	if resp.StatusCode < 300 {
		return resp, nil
	}
	defer resp.Body.Close()
	var e errorBody
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxRequest)).Decode(&e); err != nil || e.Text == "" {
		if resp.StatusCode == http.StatusNotFound || resp.StatusCode == http.StatusMethodNotAllowed {
			return nil, errOtherVersion
		}
		return nil, fmt.Errorf("control socket: %s", resp.Status)
	}
	return nil, e.err()
}

// errOtherVersion is the error for a request that the running server does not know.
var errOtherVersion = &mailbox.Error{
	Kind: mailbox.Cannot,
	Op:   "control",
	Text: "the running server has another version, which does not know this command: " +
		"restart the server, or use the program of its version",
}
