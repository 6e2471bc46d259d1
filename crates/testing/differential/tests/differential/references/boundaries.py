"""Values at which encodings change their length or form."""

import math
import struct


def integers(bits: int, *, signed: bool = True) -> list[int]:
    """The ends of the range, and the neighbors of each power of two at which a varint grows or a double rounds."""
    lowest, end = (-(2 ** (bits - 1)), 2 ** (bits - 1)) if signed else (0, 2**bits)
    powers = {0, 31, 32, 53, bits - 1, bits, *range(6, 64, 7), *range(7, 64, 7)}
    near = {sign * 2**power + step for power in powers for sign in (1, -1) for step in (-1, 0, 1)}
    return sorted(number for number in near if lowest <= number < end)


SPECIAL = [0.0, -0.0, math.inf, -math.inf, math.nan]
DOUBLES = [*SPECIAL, 0.1, 1 / 3, 1e21, 1e23, 1e-7, 2.0**53, 5e-324, 2.2250738585072014e-308, 1.7976931348623157e308]
FLOATS: list[float] = [
    *SPECIAL,
    *(struct.unpack(">f", bytes.fromhex(bits))[0] for bits in ("00000001", "00800000", "3dcccccd", "7f7fffff")),
]
TEXTS = ["", "a", '"\\/\b\f\n\r\t\0\x7f', "é\u2028\ufeff\uffff😀\U0010ffff", "NaN", "a" * 63, "a" * 64, "é" * 64]
BYTES = [b"", b"\0", b"\xfb\xff", bytes(range(256))]
