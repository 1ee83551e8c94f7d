# SPDX-License-Identifier: MIT
"""The options with which a member of either engine joins its group, from gradwire/elastic.h."""
import ctypes
from ctypes import POINTER, c_char_p, c_int, c_int64, c_size_t, c_uint32, c_uint64, c_void_p

Log = ctypes.CFUNCTYPE(None, c_void_p, c_char_p)


class TensorSpec(ctypes.Structure):
    _fields_ = [("first", c_size_t), ("rows", c_size_t), ("columns", c_size_t), ("dtype", c_int),
                ("uses_mean", c_uint32)]


class Options(ctypes.Structure):
    _fields_ = [("size", c_size_t), ("coordinator", c_char_p), ("name", c_char_p), ("key_file", c_char_p),
                ("impair", c_char_p), ("wait_ms", c_int64), ("threads", c_uint32), ("mode", c_int),
                ("codec", c_char_p), ("count", c_size_t), ("description", c_char_p), ("state_hash", c_uint64),
                ("progress", c_char_p), ("progress_len", c_size_t), ("log", Log), ("context", c_void_p),
                ("tensors", POINTER(TensorSpec)), ("tensors_count", c_size_t), ("uses_files", c_uint32),
                ("merge", c_int), ("parameters", c_size_t),
                ("planned_steps", c_uint64), ("run", c_uint64), ("is_home", c_uint32), ("refresh_ms", c_uint32),
                ("ends_passes", c_uint64), ("hands_in_early", c_uint64), ("is_fine_tuning", c_uint64),
                ("optimizer", c_uint64), ("can_recover", c_uint64), ("is_launched", c_uint32),
                ("is_local", c_uint32), ("seed", c_uint64)]
