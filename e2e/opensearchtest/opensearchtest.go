//go:build linux

// Package opensearchtest runs temporary OpenSearch servers for tests. OpenSearch must be installed,
// for example from the package opensearch of conda-forge.
package opensearchtest

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"time"
)

// ErrMissing is returned if OpenSearch is not installed.
var ErrMissing = errors.New("OpenSearch is not installed (scripts/install-conda-packages), or STARLING_E2E is not set")

// startTime limits how long a server may take to start.
const startTime = 10 * time.Minute

// A Server is an OpenSearch server on a loopback port, without passwords and TLS.
type Server struct {
	URL string

	dir    string
	cmd    *exec.Cmd
	exited chan struct{} // closed when cmd has ended
}

// Start starts a server with a new temporary directory. OpenSearch refuses to run as root, so the
// server runs as the user nobody if the tests run as root. If STARLING_OPENSEARCH is the URL of a
// running server of OpenSearch or Elasticsearch, Start returns this server. Each test creates an
// index of its own.
func Start() (_ *Server, err error) {
	if url := os.Getenv("STARLING_OPENSEARCH"); url != "" {
		return &Server{URL: url}, nil
	}
	program, err := exec.LookPath("opensearch")
	if err != nil && os.Getenv("STARLING_E2E") != "" {
		program, err = exec.LookPath("/opt/starling-tests/conda/bin/opensearch")
	}
	if err != nil {
		return nil, ErrMissing
	}
	java := filepath.Join(filepath.Dir(program), "java")
	if program, err = filepath.EvalSymlinks(program); err != nil {
		return nil, err
	}
	if _, err := os.Stat(java); err != nil {
		java = filepath.Join(program, "../../jdk/bin/java")
	}
	s := &Server{exited: make(chan struct{})}
	if s.dir, err = os.MkdirTemp("", "starling-opensearch-"); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()
	if err := s.fill(filepath.Join(program, "../..")); err != nil {
		return nil, err
	}
	attr, err := s.attributes()
	if err != nil {
		return nil, err
	}
	args := []string{
		"-Xms512m", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
		"-Djava.io.tmpdir=" + s.dir,
		"-Dopensearch.path.home=" + s.dir,
		"-Dopensearch.path.conf=" + s.dir + "/config",
		"-Dopensearch.distribution.type=tar",
		"-Dopensearch.bundled_jdk=false",
	}
	if _, err := os.Stat(s.dir + "/agent/opensearch-agent.jar"); err == nil {
		args = append(args, "-javaagent:agent/opensearch-agent.jar")
	} else { // before version 3
		args = append(args, "-Djava.security.manager=allow")
	}
	s.cmd = exec.Command(java, append(args, "-cp", "lib/*", "org.opensearch.bootstrap.OpenSearch")...)
	s.cmd.Dir, s.cmd.SysProcAttr = s.dir, attr
	return s, s.run()
}

const serverConfig = `network.host: 127.0.0.1
http.port: 0
transport.port: 0
discovery.type: single-node
cluster.routing.allocation.disk.threshold_enabled: false
`

const logConfig = `appender.console.type = Console
appender.console.name = console
appender.console.layout.type = PatternLayout
appender.console.layout.pattern = %c %m%n
rootLogger.level = info
rootLogger.appenderRef.console.ref = console
`

// programFiles are the parts of OpenSearch that Starling needs. Its other modules only slow the start.
var programFiles = []string{
	"agent",
	"bin",
	"lib",
	"modules/analysis-common",
	"modules/lang-painless", // analysis-common needs it
	"modules/reindex",
	"modules/transport-netty4",
}

// fill makes a home directory for the server with the files of the program.
func (s *Server) fill(program string) error {
	for _, name := range []string{"config", "data", "logs", "modules", "plugins"} {
		if err := os.Mkdir(filepath.Join(s.dir, name), 0o755); err != nil {
			return err
		}
	}
	for _, name := range programFiles {
		if err := os.Symlink(filepath.Join(program, name), filepath.Join(s.dir, name)); err != nil {
			return err
		}
	}
	for name, text := range map[string]string{"opensearch.yml": serverConfig, "log4j2.properties": logConfig} {
		if err := os.WriteFile(filepath.Join(s.dir, "config", name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// attributes makes the server end with its parent process, and run as another user than root.
func (s *Server) attributes() (*syscall.SysProcAttr, error) {
	attr := &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if os.Geteuid() != 0 {
		return attr, nil
	}
	u, err := user.Lookup("nobody")
	if err != nil {
		return nil, err
	}
	uid, err := strconv.ParseUint(u.Uid, 10, 32)
	if err != nil {
		return nil, err
	}
	gid, err := strconv.ParseUint(u.Gid, 10, 32)
	if err != nil {
		return nil, err
	}
	attr.Credential = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	return attr, filepath.WalkDir(s.dir, func(path string, _ os.DirEntry, err error) error {
		return errors.Join(err, os.Lchown(path, int(uid), int(gid)))
	})
}

var published = regexp.MustCompile(`HttpServerTransport.* publish_address \{(127\.0\.0\.1:\d+)\}`)

// run starts the program and waits for the line of its log that has its address.
func (s *Server) run() error {
	log, err := s.cmd.StdoutPipe()
	if err == nil {
		err = s.cmd.Start()
	}
	if err != nil {
		s.cmd = nil
		return err
	}
	address := make(chan string, 1)
	var last string
	go func() {
		defer close(s.exited)
		for lines := bufio.NewScanner(log); lines.Scan(); {
			last = lines.Text()
			if m := published.FindStringSubmatch(last); m != nil {
				address <- m[1]
				break
			}
		}
		_, _ = io.Copy(io.Discard, log)
		_ = s.cmd.Wait() // its clients notice how it ended
	}()
	select {
	case a := <-address:
		s.URL = "http://" + a
		return nil
	case <-s.exited:
		return fmt.Errorf("OpenSearch ended immediately: %s", last)
	case <-time.After(startTime):
		return errors.New("OpenSearch did not start")
	}
}

// Close kills the server and removes its directory, if Start has started it.
func (s *Server) Close() error {
	if s.cmd != nil {
		_ = s.cmd.Process.Kill() // it may have ended
		<-s.exited
	}
	return os.RemoveAll(s.dir)
}

// Delete deletes the index and the template of one test.
func (s *Server) Delete(index string) error {
	for _, path := range []string{"/", "/_index_template/"} {
		req, err := http.NewRequest(http.MethodDelete, s.URL+path+index, nil)
		if err != nil {
			return err
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusNotFound {
			return fmt.Errorf("DELETE %s%s: %s", path, index, resp.Status)
		}
	}
	return nil
}
