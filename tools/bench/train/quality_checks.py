# SPDX-License-Identifier: MIT
"""Tasks of quality.py that were written to check rules for rounds. The last five have shaped none of the rules."""

from collections.abc import Callable

import merge_rules_tasks
import torch
from merge_rules_tasks import CLASSES, Samples
from quality_jobs import SMALL_PIXELS, draw_images, image_perceptron, small_images
from quality_tasks import HELD_OUT, Part, Recipe, Task, classification, least_squares, perceptron
from torch import Tensor, nn
from torch.nn import functional


def forecast(count: int) -> Task:
    """Predicts 12 values of a noisy sum of two waves from the 48 before them."""
    model = perceptron([48, 96, 96, 12], nn.GELU)
    size, frequency, phase = torch.rand(3, HELD_OUT + count, 2, 1)
    series = (size * torch.sin((0.1 + frequency / 2) * torch.arange(60) + 2 * torch.pi * phase)).sum(1)
    series += 0.1 * torch.randn_like(series)
    return least_squares(model, Samples(series[:, :48], series[:, 48:]))


def tags(count: int) -> Task:
    """Each sample may have any of 20 tags. The rarest is on one in a hundred, and none has a weight."""
    model, inputs = perceptron([32, 128, 64, 20], nn.ReLU), torch.randn(HELD_OUT + count, 32)
    labels = (inputs @ functional.normalize(torch.randn(32, 20), dim=0) > torch.linspace(0.5, 2.3, 20)).float()
    train = Samples(inputs, labels)[HELD_OUT:]

    def loss(model: nn.Module, part: Part) -> Tensor:
        return functional.binary_cross_entropy_with_logits(model(train.inputs[part]), train.targets[part])

    def macro_f1(model: nn.Module) -> float:
        predicted, true = model(inputs[:HELD_OUT]) > 0, labels[:HELD_OUT]
        return (2 * (predicted * true).sum(0) / (predicted + true).sum(0)).mean().item()

    return Task(model, loss, macro_f1)


def policy(count: int) -> Task:
    """Learns by REINFORCE, with a reward for naming an image's class."""
    model, train = image_perceptron(CLASSES), draw_images(count)

    def loss(model: nn.Module, part: Part) -> Tensor:
        choices = torch.distributions.Categorical(logits=model(train.inputs[part]))
        actions = choices.sample()
        advantages = (actions == train.targets[part]).float() - 0.5
        return -(advantages * choices.log_prob(actions) + 0.05 * choices.entropy()).mean()

    task = classification(merge_rules_tasks.Task(model, train, small_images("t10k")))
    task.loss = loss
    return task


def masks(count: int) -> Task:
    """Marks the bright pixels of a noisy image, with a Dice loss."""
    model, images = perceptron([SMALL_PIXELS, 64, SMALL_PIXELS], nn.ReLU), draw_images(HELD_OUT + count).inputs
    samples = Samples(images - 0.3 + 0.3 * torch.randn_like(images), (images > 0.4).float())
    held_out, train = samples[:HELD_OUT], samples[HELD_OUT:]

    def dice(predicted: Tensor, true: Tensor) -> Tensor:
        return 2 * (predicted * true).sum() / (predicted + true).sum()

    return Task(
        model,
        lambda model, part: 1 - dice(model(train.inputs[part]).sigmoid(), train.targets[part]),
        lambda model: dice(model(held_out.inputs) > 0, held_out.targets).item(),
        count=lambda part: len(train.inputs[part]),  # Elastic refuses a ratio of sums without one.
    )


def demand(count: int) -> Task:
    """A Poisson regression with dropout, for counts that have a long tail."""
    model = nn.Sequential(nn.Linear(20, 128), nn.ReLU(), nn.Dropout(0.1), perceptron([128, 64, 1], nn.ReLU))
    x = torch.randn(HELD_OUT + count, 20)
    samples = Samples(x, torch.poisson((x @ torch.randn(20) / 6 + torch.tanh(x[:, 0] * x[:, 1])).exp()))
    held_out, train = samples[:HELD_OUT], samples[HELD_OUT:]

    def deviance(model: nn.Module, part: Samples) -> Tensor:
        log_rate, counts = model(part.inputs)[:, 0], part.targets
        return 2 * (torch.xlogy(counts, counts) - counts * log_rate - counts + log_rate.exp()).mean()

    return Task(model, lambda model, part: deviance(model, train[part]), lambda model: deviance(model, held_out).item())


def with_criterion(model: nn.Module, samples: Samples, criterion: Callable[[Tensor, Tensor], Tensor]) -> Task:
    held_out, train = samples[:HELD_OUT], samples[HELD_OUT:]
    return Task(
        model,
        lambda model, part: criterion(model(train.inputs[part]), train.targets[part]),
        lambda model: criterion(model(held_out.inputs), held_out.targets).item(),
    )


def quantiles(count: int) -> Task:
    """Predicts nine quantiles of a value whose noise depends on the input."""
    model, x = perceptron([10, 96, 96, 9], nn.ReLU), torch.randn(HELD_OUT + count, 10)
    y = x[:, 0] * x[:, 1].tanh() + x[:, 2].abs() + x[:, 3].sigmoid() * torch.randn(len(x))
    levels = torch.linspace(0.1, 0.9, 9)

    def pinball(predicted: Tensor, true: Tensor) -> Tensor:
        errors = true[:, None] - predicted
        return torch.maximum(levels * errors, (levels - 1) * errors).mean()

    return with_criterion(model, Samples(x, y), pinball)


def distilled(count: int) -> Task:
    """Learns the probabilities of a random teacher."""
    model, x = perceptron([24, 128, 64, 12], nn.ReLU), torch.randn(HELD_OUT + count, 24)
    teacher = (torch.tanh(x @ torch.randn(24, 32) / 5) @ torch.randn(32, 12) / 2).softmax(1)
    return with_criterion(
        model,
        Samples(x, teacher),
        lambda logits, true: functional.kl_div(logits.log_softmax(1), true, reduction="batchmean"),
    )


def triplets(count: int) -> Task:
    """Embeds two noisy copies of an image closer together than a different image."""
    model, images = image_perceptron(16), draw_images(HELD_OUT + count).inputs - 0.3
    views = torch.stack([images, images, images.roll(1, 0)], 1)
    samples = Samples(views + 0.5 * torch.randn_like(views), images)

    def margin_loss(embedded: Tensor, _: Tensor) -> Tensor:
        anchor, same, different = embedded.unbind(1)
        return functional.triplet_margin_loss(anchor, same, different)

    return with_criterion(model, samples, margin_loss)


def mixture(count: int) -> Task:
    """A mixture density network, for a target with two branches."""
    model, x = perceptron([6, 96, 96, 9], nn.Tanh), torch.randn(HELD_OUT + count, 6)
    y = torch.randn(len(x)).sign() * (1 + x[:, 0].sin()) + x[:, 1] / 2 + 0.3 * torch.randn(len(x))

    def negative_log_likelihood(outputs: Tensor, true: Tensor) -> Tensor:
        logits, means, log_scales = outputs.chunk(3, 1)
        densities = torch.distributions.Normal(means, log_scales.exp()).log_prob(true[:, None])
        return -(logits.log_softmax(1) + densities).logsumexp(1).mean()

    return with_criterion(model, Samples(x, y), negative_log_likelihood)


def survival(count: int) -> Task:
    """Predicts the hazard in each of 12 periods, from lifetimes that are censored after the last."""
    model, x = perceptron([20, 128, 64, 12], nn.SiLU), torch.randn(HELD_OUT + count, 20)
    lifetimes = (-6 * torch.rand(len(x)).log() * (x @ torch.randn(20) / 4 + x[:, 0] * x[:, 1] / 2).exp()).floor()
    periods = torch.arange(12)

    def hazard_loss(logits: Tensor, true: Tensor) -> Tensor:
        has_ended, is_at_risk = (periods == true[:, None]).float(), (periods <= true[:, None]).float()
        return functional.binary_cross_entropy_with_logits(logits, has_ended, is_at_risk)

    return with_criterion(model, Samples(x, lifetimes), hazard_loss)


def random_function(count: int, inputs: int, outputs: int) -> Samples:
    x = torch.randn(HELD_OUT + count, inputs)
    return Samples(x, torch.tanh(1.5 * x @ torch.randn(inputs, 16) / inputs**0.5) @ torch.randn(16, outputs) / 3)


def ranking(count: int) -> Task:
    """Scores each of four items, of which a noisy user picks one."""
    model, items = perceptron([14, 96, 96, 1], nn.GELU), random_function(3 * HELD_OUT + 4 * count, 14, 1)
    picks = (3 * items.targets.view(-1, 4)).softmax(1).multinomial(1)
    return with_criterion(model, Samples(items.inputs.view(-1, 4, 14), picks), functional.cross_entropy)


def ordinal(count: int) -> Task:
    """Predicts for each of four thresholds whether a rating exceeds it."""
    model, ratings = perceptron([18, 128, 64, 4], nn.ReLU), random_function(count, 18, 1)
    exceeds = ratings.targets + 0.3 * torch.randn_like(ratings.targets) > torch.linspace(-1, 1, 4)
    return with_criterion(model, Samples(ratings.inputs, exceeds.float()), functional.binary_cross_entropy_with_logits)


def inpainting(count: int) -> Task:
    """Predicts the lower half of an image, with the absolute error."""
    model = perceptron([SMALL_PIXELS // 2, 96, 64, SMALL_PIXELS // 2], nn.ReLU)
    return with_criterion(model, Samples(*draw_images(HELD_OUT + count).inputs.chunk(2, 1)), functional.l1_loss)


def directions(count: int) -> Task:
    """Imitates embeddings, with the cosine distance."""
    model, samples = perceptron([24, 96, 96, 16], nn.SiLU), random_function(count, 24, 16)
    return with_criterion(model, samples, lambda own, true: 1 - functional.cosine_similarity(own, true).mean())


def noisy_labels(count: int) -> Task:
    """Three training labels in ten are random."""
    model, train = image_perceptron(CLASSES), draw_images(count)
    labels = torch.where(torch.rand(count) < 0.3, torch.randint(CLASSES, [count]), train.targets)
    return classification(merge_rules_tasks.Task(model, Samples(train.inputs, labels), small_images("t10k")))


RECIPES = {
    "forecast": Recipe(forecast, 64, {"adam": 3e-3}),
    "tags": Recipe(tags, 128, {"adam": 5e-3}, metric="macro F1"),
    "policy": Recipe(policy, 128, {"adam": 2e-3}, clips=True, steps_max=450, metric="accuracy"),
    "masks": Recipe(masks, 32, {"sgd": 0.5}, steps_max=1500, metric="Dice"),
    "demand": Recipe(demand, 256, {"adam": 2e-3}),
    "quantiles": Recipe(quantiles, 128, {"adam": 3e-3}),
    "distilled": Recipe(distilled, 64, {"sgd": 0.05}),
    "triplets": Recipe(triplets, 64, {"adam": 1e-3}, steps_max=750),
    "mixture": Recipe(mixture, 128, {"adam": 3e-3}, clips=True),
    "survival": Recipe(survival, 128, {"adam": 2e-3}),
    "ranking": Recipe(ranking, 128, {"adam": 2e-3}),
    "ordinal": Recipe(ordinal, 128, {"sgd": 0.05}),
    "inpainting": Recipe(inpainting, 64, {"adam": 2e-3}, steps_max=750),
    "directions": Recipe(directions, 64, {"adam": 3e-3}, clips=True),
    "noisy-labels": Recipe(noisy_labels, 128, {"adam": 2e-3}, steps_max=450, metric="accuracy"),
}
