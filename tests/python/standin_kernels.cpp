// SPDX-License-Identifier: MIT
/*
 * The kernels of the simulated device.  They compute on the CPU, but refuse what CUDA's refuse,
 * follow its rules of autocast, and take device memory only for their results.
 */
#include "standin.h"

#include <ATen/SDPBackend.h>
#include <ATen/core/dispatch/Dispatcher.h>
#include <ATen/native/transformers/attention.h>
#include <torch/library.h>

#include <atomic>

/* The headers of these functions include every operator, which is slow to compile. */
namespace at::native
{
void cpu_fallback(const c10::OperatorHandle &, torch::jit::Stack *, bool, c10::DispatchKey);
} // namespace at::native

namespace at::autocast
{
ScalarType get_autocast_dtype(DeviceType);
Tensor cached_cast(ScalarType, const Tensor &, DeviceType);
} // namespace at::autocast

namespace
{
using namespace standin;
using at::Tensor;
using c10::OperatorHandle;
using torch::jit::Stack;

std::atomic<size_t> kernel_count;

/* Returns the tensors among the arguments, except lists of indices, which may be on the host. */
std::vector<Tensor> tensors_of(const OperatorHandle &op, const Stack &stack)
{
    std::vector<Tensor> tensors;
    for (const c10::IValue &value : torch::jit::last(stack, op.schema().arguments().size())) {
        if (value.isTensor() && value.toTensor().defined())
            tensors.push_back(value.toTensor());
        if (value.isTensorList())
            for (const Tensor &tensor : value.toTensorVector())
                tensors.push_back(tensor);
    }
    return tensors;
}

/* Replaces each tensor among the last `count` values by `convert(tensor, its position)`. */
template <typename Convert> void convert_tensors(Stack &stack, size_t count, Convert convert)
{
    for (size_t idx = 0; idx < count; idx++) {
        c10::IValue &value = torch::jit::peek(stack, idx, count);
        if (value.isTensor() && value.toTensor().defined())
            value = convert(value.toTensor(), idx);
        if (value.isTensorList()) {
            std::vector<Tensor> tensors = value.toTensorVector();
            for (Tensor &tensor : tensors)
                tensor = convert(tensor, idx);
            value = tensors;
        }
    }
}

bool has_16_bits(const Tensor &tensor)
{
    return tensor.scalar_type() == at::kHalf || tensor.scalar_type() == at::kBFloat16;
}

/* Checks and counts one kernel, and lives while that runs. */
struct Launch {
    Launch(const OperatorHandle &op, const Stack &stack)
    {
        std::optional<c10::Device> device;
        for (const Tensor &tensor : tensors_of(op, stack)) {
            if (tensor.is_cpu() && tensor.dim() == 0)
                continue;
            TORCH_CHECK(!device || tensor.device() == *device,
                        "Expected all tensors to be on the same device, but ", op.schema().name(),
                        " got ", *device, " and ", tensor.device());
            device = tensor.device();
        }
        if (device) {
            TORCH_CHECK(!device->is_cpu(), "Expected all tensors to be on the same device, but ",
                        op.schema().name(), " got indices on a device for a tensor on the host");
            TORCH_CHECK(cards[device->index()].has_kernels,
                        "CUDA error: no kernel image is available for execution on the device");
        }
        kernel_count++;
        kernel_depth++;
    }

    ~Launch()
    {
        kernel_depth--;
    }
};

void run_on_cpu(const OperatorHandle &op, Stack *stack)
{
    blocking_copies += op.schema().name() == "aten::_local_scalar_dense"; /* Tensor.item() */
    Launch launch(op, *stack);
    at::native::cpu_fallback(op, stack, false, c10::DispatchKey::CPU);
}

/* Sums in float32 and rounds the result, as tensor cores do.  Most CPUs are slow in 16 bits. */
void run_product(const OperatorHandle &op, Stack *stack)
{
    Launch launch(op, *stack);
    const c10::FunctionSchema &schema = op.schema();
    const std::vector<Tensor> given = tensors_of(op, *stack);
    const at::ScalarType dtype = given.front().scalar_type();
    const c10::Device device = given.front().device();
    TORCH_CHECK(dtype != at::kBFloat16 || cards[device.index()].has_bfloat16,
                "CUDA error: CUBLAS_STATUS_NOT_SUPPORTED, because this card has no bfloat16");

    convert_tensors(*stack, schema.arguments().size(), [&](const Tensor &tensor, size_t idx) {
        const bool has_own_type = schema.arguments()[idx].name() == "logsumexp";
        TORCH_CHECK(has_own_type || tensor.scalar_type() == dtype, schema.name(),
                    " expected the same dtype, but got ", dtype, " and ", tensor.scalar_type());
        return has_16_bits(tensor) ? tensor.cpu().to(at::kFloat) : tensor.cpu();
    });
    op.redispatchBoxed(c10::DispatchKeySet(c10::DispatchKey::CPU), stack);
    convert_tensors(*stack, schema.returns().size(), [&](const Tensor &result, size_t idx) {
        if (schema.arguments().back().is_out())
            return Tensor(given.back().resize_(result.sizes()).copy_(result));
        const bool has_own_type = schema.returns()[idx].name() == "logsumexp";
        return result.to(device, has_own_type ? result.scalar_type() : dtype);
    });
}

/*
 * Of CUDA's fused kernels, count only on flash attention to take grouped heads.  The CPU's kernel,
 * which stands for all of them, has no dropout and no gradient for a mask.
 */
int64_t choose_attention(const Tensor &query, const Tensor &key, const Tensor &value,
                         const std::optional<Tensor> &mask, double dropout, bool,
                         std::optional<double>, bool)
{
    const bool has_mask = mask && mask->defined();
    bool is_fused = dropout == 0 && (!has_mask || (mask->dim() % 2 == 0 && !mask->requires_grad()));
    for (const Tensor &tensor : {query, key, value})
        is_fused = is_fused && tensor.dim() == 4 && tensor.numel() > 0 && tensor.stride(3) == 1 &&
                   tensor.size(0) == query.size(0) && tensor.size(3) == query.size(3);
    if (is_fused && key.size(1) != query.size(1))
        is_fused = has_16_bits(query) && !has_mask && cards[query.get_device()].has_bfloat16;
    return int64_t(is_fused ? at::SDPBackend::flash_attention : at::SDPBackend::math);
}

void call_in(at::ScalarType dtype, const OperatorHandle &op, Stack *stack)
{
    c10::impl::ExcludeDispatchKeyGuard no_autocast(c10::DispatchKey::AutocastPrivateUse1);
    convert_tensors(*stack, op.schema().arguments().size(), [dtype](const Tensor &tensor, size_t) {
        return at::autocast::cached_cast(dtype, tensor, TYPE);
    });
    op.callBoxed(stack);
}

void cast_to_16_bits(const OperatorHandle &op, Stack *stack)
{
    call_in(at::autocast::get_autocast_dtype(TYPE), op, stack);
}

void cast_to_float32(const OperatorHandle &op, Stack *stack)
{
    call_in(at::kFloat, op, stack);
}

void cast_to_widest(const OperatorHandle &op, Stack *stack)
{
    for (const Tensor &tensor : tensors_of(op, *stack))
        if (!tensor.is_cpu() && tensor.scalar_type() == at::kFloat)
            return cast_to_float32(op, stack);
    cast_to_16_bits(op, stack);
}

/* The last argument of these operators is an optional type for the result. */
void default_to_float32(const OperatorHandle &op, Stack *stack)
{
    c10::impl::ExcludeDispatchKeyGuard no_autocast(c10::DispatchKey::AutocastPrivateUse1);
    if (stack->back().isNone() && has_16_bits(tensors_of(op, *stack).front()))
        stack->back() = at::kFloat;
    op.callBoxed(stack);
}

template <c10::KernelFunction::BoxedKernelFunction *kernel>
void implement(torch::Library &library, std::initializer_list<const char *> names)
{
    for (const char *name : names)
        library.impl(name, torch::CppFunction::makeFromBoxedFunction<kernel>());
}

TORCH_LIBRARY_IMPL(_, PrivateUse1, library)
{
    library.fallback(torch::CppFunction::makeFromBoxedFunction<&run_on_cpu>());
}

TORCH_LIBRARY_IMPL(aten, PrivateUse1, library)
{
    at::native::_fused_sdp_choice_stub.set_privateuse1_dispatch_ptr(choose_attention);
    /* PyTorch would compose it of six kernels, each with a result of its own. */
    implement<run_on_cpu>(library, {"silu_backward"});
    implement<run_product>(library,
                           {"mm.out", "bmm.out", "addmm.out", "baddbmm.out", "convolution",
                            "convolution_backward", "_scaled_dot_product_flash_attention_for_cpu",
                            "_scaled_dot_product_flash_attention_for_cpu_backward"});
}

/* Each is one kernel in CUDA.  For an unknown device, bitsandbytes would compose it of many. */
TORCH_LIBRARY_IMPL(bitsandbytes, PrivateUse1, library)
{
    implement<run_on_cpu>(library, {"quantize_4bit", "dequantize_4bit", "quantize_blockwise",
                                    "dequantize_blockwise"});
}

/* These are the operators in ATen/autocast_mode.h that language models and the tests use. */
TORCH_LIBRARY_IMPL(aten, AutocastPrivateUse1, library)
{
    implement<cast_to_16_bits>(library, {"linear", "matmul", "einsum", "mm", "mv", "bmm", "addmm",
                                         "baddbmm", "conv1d", "conv2d", "conv3d", "convolution",
                                         "scaled_dot_product_attention"});
    implement<cast_to_float32>(library, {"exp",
                                         "expm1",
                                         "log",
                                         "log1p",
                                         "reciprocal",
                                         "rsqrt",
                                         "pow.Tensor_Scalar",
                                         "pow.Tensor_Tensor",
                                         "pow.Scalar",
                                         "softplus",
                                         "layer_norm",
                                         "native_layer_norm",
                                         "rms_norm",
                                         "group_norm",
                                         "nll_loss",
                                         "nll_loss2d",
                                         "kl_div",
                                         "l1_loss",
                                         "mse_loss",
                                         "binary_cross_entropy_with_logits",
                                         "logsumexp"});
    implement<default_to_float32>(library,
                                  {"softmax.int", "log_softmax.int", "sum", "sum.dim_IntList",
                                   "prod", "cumsum", "cumprod", "linalg_vector_norm"});
    implement<cast_to_widest>(
        library, {"addcdiv", "addcmul", "dot", "index_put", "scatter_add", "tensordot"});
}
} // namespace

extern "C" size_t standin_kernels()
{
    return kernel_count;
}
