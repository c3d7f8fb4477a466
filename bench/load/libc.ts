/** Loads the Linux calls that Node.js lacks. Only the rows that use them need `node:ffi`, which is new in Node.js 26. */
export async function loadLibc() {
  const { dlopen } = await import('node:ffi');
  return dlopen('libc.so.6', {
    unshare: { arguments: ['i32'], return: 'i32' },
    setns: { arguments: ['i32', 'i32'], return: 'i32' },
    pidfd_open: { arguments: ['i32', 'u32'], return: 'i32' },
    process_madvise: { arguments: ['i32', 'pointer', 'u64', 'i32', 'u32'], return: 'i64' },
    posix_fadvise: { arguments: ['i32', 'i64', 'i64', 'i32'], return: 'i32' },
  });
}
