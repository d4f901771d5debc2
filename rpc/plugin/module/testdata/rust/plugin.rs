//! Refuses records that hold a word. It is written against docs/reference/plugin-abi.md and nothing else.
#![no_std]

use core::{panic::PanicInfo, ptr::addr_of_mut, slice};

const WORD: &[u8] = b"secret";
const REASON: &[u8] = b"holds a secret";

// Kinds of entries.
const FIELD: u8 = 3;
const REFUSAL: u8 = 16;

// Room for the longest request, and for a reply: a name and the reason.
const ROOM: usize = 4 << 20;
static mut REQUEST: [u8; ROOM] = [0; ROOM];
static mut REPLY: [u8; 1024] = [0; 1024];

#[no_mangle]
pub extern "C" fn mg_abi_version() -> u32 {
    1
}

#[no_mangle]
pub extern "C" fn mg_alloc(size: u32) -> u32 {
    if size as usize > ROOM { 0 } else { addr_of_mut!(REQUEST) as u32 }
}

#[no_mangle]
pub extern "C" fn mg_hook(at: u32, size: u32) -> u64 {
    let mut rest = unsafe { slice::from_raw_parts(at as *const u8, size as usize) };
    while rest.len() >= 9 {
        let number = |i: usize| u32::from_le_bytes([rest[i], rest[i + 1], rest[i + 2], rest[i + 3]]) as usize;
        let (value, end) = (9 + number(1), 9 + number(1) + number(5));
        if rest[0] == FIELD && rest[value..end].windows(WORD.len()).any(|w| w == WORD) {
            return refuse(&rest[9..value]);
        }
        rest = &rest[end..];
    }
    0
}

/// Writes one entry and says where it lies: the address in the upper half, the length in the lower.
fn refuse(field: &[u8]) -> u64 {
    let reply = unsafe { &mut *addr_of_mut!(REPLY) };
    let value = 9 + field.len();
    let end = value + REASON.len();
    reply[0] = REFUSAL;
    reply[1..5].copy_from_slice(&(field.len() as u32).to_le_bytes());
    reply[5..9].copy_from_slice(&(REASON.len() as u32).to_le_bytes());
    reply[9..value].copy_from_slice(field);
    reply[value..end].copy_from_slice(REASON);
    (reply.as_ptr() as u64) << 32 | end as u64
}

#[panic_handler]
fn panic(_: &PanicInfo) -> ! {
    core::arch::wasm32::unreachable()
}
