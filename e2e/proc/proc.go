// Package proc reads the resource use of servers from Linux's /proc: processes, memory, CPU time
// and connections.
package proc

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"time"
)

// ticksPerSecond is USER_HZ: 100 on every Linux that Go supports.
const ticksPerSecond = 100

// A Stat describes one process.
type Stat struct {
	Name  string
	ppid  int
	ticks int64 // CPU time of the process and of the children that it has waited for
}

func readStat(pid int) (Stat, bool) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return Stat{}, false
	}
	// The name in parentheses may contain any character: parse after the last ")".
	end := bytes.LastIndexByte(b, ')')
	f := strings.Fields(string(b[end+1:]))
	if len(f) < 15 {
		return Stat{}, false
	}
	st := Stat{Name: string(b[bytes.IndexByte(b, '(')+1 : end])}
	st.ppid, _ = strconv.Atoi(f[1])
	for _, s := range f[11:15] { // utime stime cutime cstime
		n, _ := strconv.ParseInt(s, 10, 64)
		st.ticks += n
	}
	return st, true
}

// Tree returns the processes in the list roots and all their descendants, by process id.
func Tree(roots []int) map[int]Stat {
	all := map[int]Stat{}
	kids := map[int][]int{}
	entries, _ := os.ReadDir("/proc")
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		if st, ok := readStat(pid); ok {
			all[pid] = st
			kids[st.ppid] = append(kids[st.ppid], pid)
		}
	}
	found := map[int]Stat{}
	todo := append([]int(nil), roots...)
	for len(todo) > 0 {
		pid := todo[len(todo)-1]
		todo = todo[:len(todo)-1]
		st, ok := all[pid]
		if _, seen := found[pid]; seen || !ok {
			continue
		}
		found[pid] = st
		todo = append(todo, kids[pid]...)
	}
	return found
}

// CPUSeconds returns the CPU time that the processes in roots and all their descendants have used
// so far. When a child process ends, its time is added to its parent's, so the sum never decreases.
func CPUSeconds(roots []int) float64 {
	var ticks int64
	for _, st := range Tree(roots) {
		ticks += st.ticks
	}
	return float64(ticks) / ticksPerSecond
}

// A Memory is the memory use of some process trees, and the memory left on the machine.
type Memory struct {
	Procs     int
	PSS       int64 // KiB, all process trees together
	Available int64 // KiB, MemAvailable of the whole machine
}

// MeasureMemory measures the processes in roots and all their descendants.
func MeasureMemory(roots []int) Memory {
	m := Memory{Available: field("/proc/meminfo", "MemAvailable:")}
	for pid := range Tree(roots) {
		m.Procs++
		m.PSS += field(fmt.Sprintf("/proc/%d/smaps_rollup", pid), "Pss:")
	}
	return m
}

// Peak returns the largest memory that a process has used since its start, in KiB.
func Peak(pid int) int64 { return field(fmt.Sprintf("/proc/%d/status", pid), "VmHWM:") }

// field returns the number after name in a file of "Name:  123 kB" lines.
func field(path, name string) int64 {
	b, _ := os.ReadFile(path)
	for line := range strings.Lines(string(b)) {
		if f := strings.Fields(line); len(f) >= 2 && f[0] == name {
			n, _ := strconv.ParseInt(f[1], 10, 64)
			return n
		}
	}
	return 0
}

// A Look records the CPU time that the machine, some servers and this process had used at one
// moment.
type Look struct {
	at                   time.Time
	machine, server, own float64
}

// LookAtCPU returns the current CPU times. The servers are the processes in roots and all their
// descendants.
func LookAtCPU(roots []int) Look {
	u := Look{at: time.Now(), server: CPUSeconds(roots), own: CPUSeconds([]int{os.Getpid()})}
	b, _ := os.ReadFile("/proc/stat")
	first, _, _ := strings.Cut(string(b), "\n")
	for i, s := range strings.Fields(first) {
		switch i { // user nice system irq softirq
		case 1, 2, 3, 6, 7:
			n, _ := strconv.ParseFloat(s, 64)
			u.machine += n / ticksPerSecond
		}
	}
	return u
}

// Others returns how many cores the other processes kept busy, on average, from the moment of u to
// the moment of later.
func (u Look) Others(later Look) float64 {
	return (later.machine - u.machine - (later.server - u.server) - (later.own - u.own)) / later.at.Sub(u.at).Seconds()
}

// Connections returns the number of TCP connections established to addr, an IPv4 address and port
// of this machine. It counts only the server's end of each connection.
func Connections(addr string) (int, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return 0, err
	}
	ip, number := net.ParseIP(host).To4(), 0
	number, err = strconv.Atoi(port)
	if err != nil || ip == nil {
		return 0, fmt.Errorf("%s is not an IPv4 address and port", addr)
	}
	b, err := os.ReadFile("/proc/net/tcp")
	if err != nil {
		return 0, err
	}
	// The kernel prints the address as a number in the machine's byte order: reversed on
	// little-endian machines.
	local := fmt.Sprintf("%s:%04X", strings.ToUpper(hex.EncodeToString([]byte{ip[3], ip[2], ip[1], ip[0]})), number)
	const established = "01"
	n := 0
	for line := range strings.Lines(string(b)) {
		if f := strings.Fields(line); len(f) > 3 && f[1] == local && f[3] == established {
			n++
		}
	}
	return n, nil
}
