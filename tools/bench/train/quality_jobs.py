# SPDX-License-Identifier: MIT
"""Further tasks of quality.py, which resemble ordinary scripts and are scored as their users would score them."""

import functools

import merge_rules_tasks
import torch
from merge_rules_tasks import CLASSES, HELD_OUT_IMAGES, PIXELS, Samples, fashion
from quality_tasks import HELD_OUT, Recipe, Task, classification, least_squares, perceptron
from torch import Tensor, nn
from torch.nn import functional

SMALL_PIXELS = (PIXELS // 2) ** 2
SHIRT = 6  # the class that is hardest to tell from the others


@functools.cache
def small_images(part: str) -> Samples:
    """Has half the resolution, and values from 0 to 1."""
    samples = fashion(part)
    return Samples((functional.avg_pool2d(samples.inputs, 2).flatten(1) + 1) / 2, samples.targets.long())


def draw_images(count: int, frequencies: Tensor | None = None) -> Samples:
    """`frequencies` has a relative one for each class."""
    images = small_images("train")
    if frequencies is None:
        return images.choose(count)
    return images[torch.multinomial(frequencies[images.targets], count, replacement=True)]


def image_perceptron(outputs: int) -> nn.Sequential:
    return perceptron([SMALL_PIXELS, 128, 64, outputs], nn.ReLU)


def mean_recall(predicted: Tensor, targets: Tensor) -> float:
    return torch.stack([(predicted[targets == each] == each).float().mean() for each in targets.unique()]).mean().item()


def high_rate(count: int) -> Task:
    """A classifier whose rate is near the highest that its batch allows."""
    model, parts = image_perceptron(CLASSES), (draw_images(count), small_images("t10k"))
    train, held_out = (Samples((part.inputs - 0.29) / 0.33, part.targets) for part in parts)
    return classification(merge_rules_tasks.Task(model, train, held_out))


def detector(count: int) -> Task:
    """Two samples in a hundred are positive, and they have a weight to match."""
    model, held_out = image_perceptron(1), small_images("t10k")
    train = draw_images(count, torch.where(torch.arange(CLASSES) == SHIRT, 9 / 49, 1))
    criterion = nn.BCEWithLogitsLoss(pos_weight=torch.tensor(49.0))
    return Task(
        model,
        lambda model, part: criterion(model(train.inputs[part])[:, 0], (train.targets[part] == SHIRT).float()),
        lambda model: mean_recall(model(held_out.inputs)[:, 0] > 0, held_out.targets == SHIRT),
    )


def long_tail(count: int) -> Task:
    """The classes differ a hundredfold in frequency, and their weights make up for that."""
    model, held_out, weights = image_perceptron(CLASSES), small_images("t10k"), torch.logspace(0, 2, CLASSES)
    train = draw_images(count, 1 / weights)
    return Task(
        model,
        lambda model, part: functional.cross_entropy(model(train.inputs[part]), train.targets[part], weights),
        lambda model: mean_recall(model(held_out.inputs).argmax(1), held_out.targets),
        count=lambda part: weights[train.targets[part]].sum().item(),
    )


class Towers(nn.Module):
    def __init__(self) -> None:
        super().__init__()
        self.upper, self.lower = (perceptron([SMALL_PIXELS // 2, 128, 32], nn.ReLU) for _ in range(2))

    def forward(self, images: Tensor) -> Tensor:
        upper, lower = images.chunk(2, 1)
        return 10 * functional.normalize(self.upper(upper)) @ functional.normalize(self.lower(lower)).T


def towers(count: int) -> Task:
    """Finds the lower half of an image from its upper half. The loss contrasts the samples of a batch."""
    model, train, held_out = Towers(), draw_images(count).inputs, small_images("t10k").inputs[:2000]

    def recall(model: nn.Module) -> float:
        scores = model(held_out)
        return ((scores > scores.diagonal()[:, None]).sum(1) < 10).float().mean().item()

    return Task(model, lambda model, part: -model(train[part]).log_softmax(1).diagonal().mean(), recall)


def unsupervised(model: nn.Module, count: int) -> Task:
    """The model takes images, and returns its own loss."""
    train, held_out = draw_images(count).inputs, small_images("t10k").inputs[:HELD_OUT_IMAGES]
    return Task(model, lambda model, part: model(train[part]), lambda model: model(held_out).item())


class Variational(nn.Module):
    def __init__(self) -> None:
        super().__init__()
        self.encoder = perceptron([SMALL_PIXELS, 96, 16], nn.ReLU)
        self.decoder = perceptron([8, 96, SMALL_PIXELS], nn.ReLU)

    def forward(self, images: Tensor) -> Tensor:
        mean, log_variance = self.encoder(images).chunk(2, 1)
        logits = self.decoder(mean + torch.randn_like(mean) * (log_variance / 2).exp())
        error = functional.binary_cross_entropy_with_logits(logits, images, reduction="sum")
        divergence = (mean**2 + log_variance.exp() - log_variance - 1).sum() / 2
        return (error + divergence) / len(images)


class Diffusion(nn.Module):
    def __init__(self) -> None:
        super().__init__()
        self.layers = perceptron([SMALL_PIXELS + 1, 96, 96, SMALL_PIXELS], nn.SiLU)

    def forward(self, images: Tensor) -> Tensor:
        level = torch.rand(len(images), 1)
        noisy = torch.lerp(images, torch.randn_like(images), level)
        return functional.mse_loss(self.layers(torch.cat([noisy, level], 1)), images)


def dynamics(count: int) -> Task:
    """A regression with eight outputs, which a random network defines."""
    model, inputs = perceptron([12, 128, 128, 8], nn.ReLU), torch.randn(HELD_OUT + count, 12)
    targets = torch.tanh(inputs @ torch.randn(12, 24) / 3) @ torch.randn(24, 8) / 3
    return least_squares(model, Samples(inputs, targets + 0.05 * torch.randn_like(targets)))


def clicks(count: int) -> Task:
    """Predicts a click from four categories of 500 values each. Their table is a small part of the model."""
    fields, values = 4, 500
    model = nn.Sequential(nn.Embedding(fields * values, 4), nn.Flatten(), perceptron([16, 192, 128, 2], nn.ReLU))
    codes = torch.randint(values, (HELD_OUT + count, fields)) + values * torch.arange(fields)
    samples = Samples(codes, torch.randn(fields * values)[codes].sum(1).sigmoid().bernoulli())
    return classification(merge_rules_tasks.Task(model, samples[HELD_OUT:], samples[:HELD_OUT]))


def transfer(count: int) -> Task:
    """Fine-tunes a classifier for inverted images. Nothing in the model shows that it has been trained."""
    model, earlier = image_perceptron(CLASSES), draw_images(6400)
    optimizer = torch.optim.Adam(model.parameters(), 5e-3, fused=True)
    for rows in torch.arange(6400).split(64):
        earlier[rows].loss(model).backward()
        optimizer.step()
        optimizer.zero_grad()
    train, held_out = (Samples(1 - part.inputs, part.targets) for part in (draw_images(count), small_images("t10k")))
    return classification(merge_rules_tasks.Task(model, train, held_out))


RECIPES = {
    "high-rate": Recipe(high_rate, 64, {"sgd": 0.1}, steps_max=900, metric="accuracy"),
    "detector": Recipe(detector, 128, {"adam": 1e-3}, clips=True, metric="mean recall"),
    "long-tail": Recipe(long_tail, 128, {"adam": 2e-3}, metric="mean recall"),
    "towers": Recipe(towers, 64, {"adam": 2e-3}, steps_max=900, metric="recall at 10", has_micro_batches=False),
    "vae": Recipe(lambda count: unsupervised(Variational(), count), 64, {"adam": 2e-3}, steps_max=900),
    "diffusion": Recipe(lambda count: unsupervised(Diffusion(), count), 64, {"adam": 2e-3}, steps_max=900),
    "batch-norm": Recipe(
        lambda count: classification(merge_rules_tasks.cnn(count)),
        32,
        {"adam": 3e-3},
        steps_max=1500,
        metric="accuracy",
    ),
    "dynamics": Recipe(dynamics, 64, {"adam": 2e-3}),
    "clicks": Recipe(clicks, 256, {"adam": 5e-3}),
    "transfer": Recipe(transfer, 64, {"adam": 5e-4}, steps_max=900, metric="accuracy"),
}
