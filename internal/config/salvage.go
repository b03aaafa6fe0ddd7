package config

import (
	"path/filepath"
	"strings"

	"github.com/BurntSushi/toml"

	"github.com/starling-mail/starling/internal/base/lazy"
)

var headerLine = lazy.Regexp(`^\s*\[+\s*([\w.-]+)\s*\]`)

// ServerPaths returns server.data_dir and server.control_socket as Load would, even if the file has
// faults elsewhere. So commands can reach a running server while its configuration is being edited.
func ServerPaths(path string) (dataDir, controlSocket string, err error) {
	doc, err := readDocument(path)
	if err != nil {
		return "", "", err
	}
	directory, err := filepath.Abs(filepath.Dir(path))
	if err != nil {
		return "", "", err
	}
	defaults := Default().Server
	var found struct {
		Server struct {
			DataDir       string `toml:"data_dir"`
			ControlSocket string `toml:"control_socket"`
		} `toml:"server"`
	}
	found.Server.DataDir = defaults.DataDir
	found.Server.ControlSocket = filepath.Base(defaults.ControlSocket)

	// Each line is read by itself, so that a syntax error costs only its own line.
	table := ""
	for line := range strings.Lines(doc) {
		if header := headerLine().FindStringSubmatch(line); header != nil {
			table = "[" + header[1] + "]\n"
			continue
		}
		hasPath := strings.Contains(line, "data_dir") || strings.Contains(line, "control_socket")
		if hasPath && checkLimits(path, table+line) == nil {
			_, _ = toml.Decode(table+line, &found)
		}
	}
	dataDir, err = fetch(found.Server.DataDir)
	if err != nil {
		return "", "", err
	}
	controlSocket, err = fetch(found.Server.ControlSocket)
	if err != nil {
		return "", "", err
	}
	dataDir = below(directory, dataDir)
	return dataDir, below(dataDir, controlSocket), nil
}
