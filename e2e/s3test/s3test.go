// Package s3test runs a temporary S3 server on a loopback port, for tests and demonstrations. The
// server is MinIO, with one directory.
package s3test

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/starling-mail/starling/e2e/testhost"
)

// installed is the path to which scripts/install-conda-packages installs MinIO.
const installed = "/opt/starling-tests/conda/bin/minio"

// ErrMissing means that MinIO is not installed.
var ErrMissing = errors.New("the S3 server MinIO is not installed: run scripts/install-conda-packages")

// startTime is the time limit for the server's start.
const startTime = 30 * time.Second

// A Server is a running S3 server with one bucket. Its methods must not be called concurrently.
type Server struct {
	Endpoint             string // host:port, plain HTTP
	Bucket               string
	AccessKey, SecretKey string

	bin    string
	dir    string
	cmd    *exec.Cmd
	exited chan struct{}
}

func find() (string, error) {
	if p, err := exec.LookPath("minio"); err == nil {
		return p, nil
	}
	if _, err := os.Stat(installed); err != nil {
		return "", ErrMissing
	}
	return installed, nil
}

// Start starts a server that stores its objects in a new temporary directory.
func Start() (_ *Server, err error) {
	bin, err := find()
	if err != nil {
		return nil, err
	}
	s := &Server{Bucket: "mail", AccessKey: "starling"}
	secret := make([]byte, 16)
	rand.Read(secret)
	s.SecretKey = hex.EncodeToString(secret)
	if s.dir, err = os.MkdirTemp("", "starling-s3-"); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()
	if err := os.MkdirAll(filepath.Join(s.dir, "data", s.Bucket), 0o700); err != nil {
		return nil, err
	}
	if s.Endpoint, err = testhost.FreeAddr(); err != nil {
		return nil, err
	}
	s.bin = bin
	return s, s.Run()
}

// Run starts the server again after Stop, and waits until it answers.
func (s *Server) Run() error {
	cmd := exec.Command(s.bin, "server", "--quiet", "--address", s.Endpoint, filepath.Join(s.dir, "data"))
	cmd.Env = append(os.Environ(),
		"HOME="+s.dir, // for its certificates
		"MINIO_ROOT_USER="+s.AccessKey,
		"MINIO_ROOT_PASSWORD="+s.SecretKey,
		"MINIO_BROWSER=off",
		"MINIO_UPDATE=off", // otherwise it asks the Internet
	)
	cmd.SysProcAttr = procAttr()
	if err := cmd.Start(); err != nil {
		return err
	}
	exited := make(chan struct{})
	s.cmd, s.exited = cmd, exited
	go func() {
		cmd.Wait()
		close(exited)
	}()
	return s.ready()
}

// ready waits until the server can store objects.
func (s *Server) ready() error {
	client := &http.Client{Timeout: time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	deadline := time.After(startTime)
	for {
		resp, err := client.Get("http://" + s.Endpoint + "/minio/health/cluster")
		if err == nil {
			resp.Body.Close()
			if resp.StatusCode == http.StatusOK {
				return nil
			}
			err = errors.New(resp.Status)
		}
		select {
		case <-s.exited:
			return errors.New("minio ended before it answered")
		case <-deadline:
			return fmt.Errorf("minio did not start: %w", err)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// Stop kills the server, as in a crash. Stored objects stay.
func (s *Server) Stop() {
	if s.cmd != nil {
		s.cmd.Process.Kill()
		<-s.exited
		s.cmd = nil
	}
}

// Close stops the server and removes its directory.
func (s *Server) Close() error {
	s.Stop()
	return os.RemoveAll(s.dir)
}
