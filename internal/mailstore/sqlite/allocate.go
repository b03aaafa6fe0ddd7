package sqlite

import (
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"syscall"
)

// fill writes incompressible bytes, so that no file system can store them in less space.
func fill(f *os.File, size int64) error {
	_, err := io.CopyN(f, rand.NewChaCha8([32]byte{}), size)
	return err
}

// extend makes the file at path at least size bytes long, by writing zeros. Writing to this part
// later changes no metadata of the file system, so a sync takes about half as long. If the disk has
// too little space, the file keeps its size.
func extend(path string, size int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(extendFile(f, size), f.Close())
}

func extendFile(f *os.File, size int64) error {
	info, err := f.Stat()
	if err != nil || info.Size() >= size {
		return err
	}
	err = writeZeros(f, info.Size(), size)
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return f.Truncate(info.Size())
	}
	return err
}

// writeZeros durably fills f from the offset start up to end.
func writeZeros(f *os.File, start, end int64) error {
	const step = 64 << 10
	zeros := make([]byte, step)
	for offset := start; offset < end; offset += step {
		if _, err := f.WriteAt(zeros[:min(step, end-offset)], offset); err != nil {
			return err
		}
	}
	return f.Sync()
}
