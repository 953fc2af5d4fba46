package load

import (
	"context"
	"fmt"

	"golang.org/x/sys/unix"
)

// Sharing is work that two clients do on the same files. A small file has Page bytes. Rates count the files or records of both clients.
type Sharing struct {
	Dirs  [2]string // one directory, as each of two mounts shows it
	Count int       // files or records of each client
}

// path names one of an owner's files through a client's mount.
func (s Sharing) path(client, owner int, number int64) string {
	return fmt.Sprintf("%s/%d.%d", s.Dirs[client], owner, number)
}

// each calls step Count times in one task for each client.
func (s Sharing) each(ctx context.Context, clients int, step func(client int, number int64) error) (Rate, error) {
	return team{tasks: clients}.run(ctx, func(t *task) error {
		return t.repeat(int64(s.Count), func(i int64) error { return step(t.index, i) })
	})
}

// HandOver writes a small file through the first mount, then reads and unlinks it through the second, Count times in one task.
func (s Sharing) HandOver(ctx context.Context) (Rate, error) {
	content, buf := Block(Page), make([]byte, 2*Page)
	return s.each(ctx, 1, func(_ int, i int64) error {
		if err := writeWhole(s.path(0, 0, i), content); err != nil {
			return err
		}
		if err := readWhole(s.path(1, 0, i), buf, content); err != nil {
			return err
		}
		return unlink(s.path(1, 0, i))
	})
}

// Create lets both clients write small files at the same time.
func (s Sharing) Create(ctx context.Context) (Rate, error) {
	content := Block(Page)
	return s.each(ctx, 2, func(client int, i int64) error { return writeWhole(s.path(client, client, i), content) })
}

// Read lets each client read the files that the other wrote in Create. It returns ErrContent if one differs.
func (s Sharing) Read(ctx context.Context) (Rate, error) {
	content, buffers := Block(Page), new([2][2 * Page]byte)
	return s.each(ctx, 2, func(client int, i int64) error {
		return readWhole(s.path(client, 1-client, i), buffers[client][:], content)
	})
}

// Unlink lets each client remove the files that it wrote in Create.
func (s Sharing) Unlink(ctx context.Context) (Rate, error) {
	return s.each(ctx, 2, func(client int, i int64) error { return unlink(s.path(client, client, i)) })
}

// Records lets the clients write alternate records of one new file at the same time. Each ends with an fsync.
func (s Sharing) Records(ctx context.Context, recordBytes int64) (Rate, error) {
	file := s.recordFile(recordBytes)
	buffers := file.buffers(file.Tasks)
	if err := writeWhole(file.path(0, 0), buffers[0][:min(Page, recordBytes)]); err != nil {
		return Rate{}, err
	}
	rate, err := team{tasks: file.Tasks}.run(ctx, func(t *task) error {
		path, buf := file.path(t.index, t.index), buffers[t.index]
		return withFile(path, unix.O_WRONLY, func(fd int) error {
			err := file.walk(t, t.index, func(offset, _ int64) error {
				stamp(buf, t.index, offset)
				return transfer(unix.Pwrite, fd, buf, offset)
			})
			if err != nil {
				return named("write", path, err)
			}
			return named("fsync", path, unix.Fsync(fd))
		})
	})
	rate.Count /= recordBytes
	if err != nil {
		return rate, err
	}
	// Only the writer of the last record must know the size: many file systems cache attributes for a fixed time.
	return rate, statFile(file.path(1, 1), int(file.Bytes()))
}

func (s Sharing) recordFile(recordBytes int64) Stream {
	return Stream{Dirs: s.Dirs[:], Name: "records", Tasks: 2, Shared: true, Segments: s.Count, BlockBytes: recordBytes, TransferBytes: recordBytes}
}
